package history

// Holds is the former name of IsConserved.
//
// Deprecated: Use IsConserved.
func (c Counts) Holds() bool {
	return c.IsConserved()
}

// ErrApart is the former name of ErrIndexMismatch.
//
// Deprecated: Use ErrIndexMismatch.
var ErrApart = ErrIndexMismatch

// Agree is the former name of CheckAgreement.
//
// Deprecated: Use CheckAgreement.
func Agree(nodes []Counters) error {
	return CheckAgreement(nodes)
}

// Perhaps is the former name of Indeterminate.
//
// Deprecated: Use Indeterminate.
const Perhaps = Indeterminate
