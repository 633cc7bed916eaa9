package settings

// Together is the former name of [SharedEnvironmentVariable].
//
// Deprecated: Use SharedEnvironmentVariable.
const Together = SharedEnvironment
