package obs

// Seldom is the former name of [LogLimiter].
//
// Deprecated: Use LogLimiter.
type Seldom = LogLimiter
