package reload

// Every is how often Watch polls for changes. It is the former name of Interval.
//
// Deprecated: Use Interval.
const Every = Interval
