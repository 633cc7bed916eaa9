package reload

// Every is the former name of Interval.
//
// Deprecated: Use Interval.
const Every = Interval
