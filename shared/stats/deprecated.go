package stats

// HandIn is the former name of SubmitFunc.
//
// Deprecated: Use SubmitFunc.
type HandIn = SubmitFunc

// Words is the former name of Describe.
//
// Deprecated: Use Describe.
func (p Period) Words() string {
	return p.Describe()
}

// Lost is the former name of CheckAndClearLoss.
//
// Deprecated: Use CheckAndClearLoss.
func (o *Outbox) Lost() bool {
	return o.CheckAndClearLoss()
}

// Figures is the former name of Totals.
//
// Deprecated: Use Totals.
type Figures = Totals

// Measured is the former name of SourceMeasured.
//
// Deprecated: Use SourceMeasured.
const Measured = SourceMeasured

// Requests is the former name of SourceRequests.
//
// Deprecated: Use SourceRequests.
const Requests = SourceRequests

// Mixed is the former name of SourceMixed.
//
// Deprecated: Use SourceMixed.
const Mixed = SourceMixed

// Bytes is the former name of FormatBytes.
//
// Deprecated: Use FormatBytes.
func Bytes(n int64) string {
	return FormatBytes(n)
}

// Number is the former name of FormatNumber.
//
// Deprecated: Use FormatNumber.
func Number(n float64) string {
	return FormatNumber(n)
}

// Percent is the former name of FormatPercent.
//
// Deprecated: Use FormatPercent.
func Percent(fraction float64) string {
	return FormatPercent(fraction)
}
