package settings

// Together is the former name of [SharedEnvironment].
//
// Deprecated: Use SharedEnvironment.
const Together = SharedEnvironment
