package stats

// HandIn is the former name of [SubmitFunc].
//
// Deprecated: Use SubmitFunc.
type HandIn = SubmitFunc

// Words is the former name of Describe.
//
// Deprecated: Use Describe.
func (p Period) Words() string {
	return p.Describe()
}
