package stats

// HandIn is a function that sends a statistics report to the queue. It is the former name of SubmitFunc.
//
// Deprecated: Use SubmitFunc.
type HandIn = SubmitFunc

// Words returns the period in words, such as "the last week", or "the last 5 minutes" if there is no older
// data. It is the former name of Describe.
//
// Deprecated: Use Describe.
func (p Period) Words() string {
	return p.Describe()
}

// Lost reports whether statistics entries were lost since the previous call. It is the former name of
// CheckAndClearLoss.
//
// Deprecated: Use CheckAndClearLoss.
func (o *Outbox) Lost() bool {
	return o.CheckAndClearLoss()
}

// Figures summarizes the calls, cold starts and replicas of a time span. It is the former name of Totals.
//
// Deprecated: Use Totals.
type Figures = Totals

// Measured is the Resources.Source of figures that come from measured usage. It is the former name of
// SourceMeasured.
//
// Deprecated: Use SourceMeasured.
const Measured = SourceMeasured

// Requests is the Resources.Source of figures that come from the containers' declared resource requests. It
// is the former name of SourceRequests.
//
// Deprecated: Use SourceRequests.
const Requests = SourceRequests

// Mixed is the Resources.Source of figures that are partly measured and partly declared. It is the former
// name of SourceMixed.
//
// Deprecated: Use SourceMixed.
const Mixed = SourceMixed

// Bytes formats a size in decimal units, such as "3.1 GB". It is the former name of FormatBytes.
//
// Deprecated: Use FormatBytes.
func Bytes(n int64) string {
	return FormatBytes(n)
}

// Number formats n with fewer decimals the larger it is: "0.02", "2.4", "240". It is the former name of
// FormatNumber.
//
// Deprecated: Use FormatNumber.
func Number(n float64) string {
	return FormatNumber(n)
}

// Percent formats a fraction as a percentage. It is the former name of FormatPercent.
//
// Deprecated: Use FormatPercent.
func Percent(fraction float64) string {
	return FormatPercent(fraction)
}
