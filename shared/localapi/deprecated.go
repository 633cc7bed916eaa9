package localapi

// ErrNoJoin is the former name of [ErrJoinUnsupported].
//
// Deprecated: Use ErrJoinUnsupported.
var ErrNoJoin = ErrJoinUnsupported

// ErrLost is the former name of [ErrSupervisorExited].
//
// Deprecated: Use ErrSupervisorExited.
var ErrLost = ErrSupervisorExited

// ErrAway is the former name of [ErrSupervisorUnavailable].
//
// Deprecated: Use ErrSupervisorUnavailable.
var ErrAway = ErrSupervisorUnavailable

// ErrRuns is the former name of [ErrAlreadyRunning].
//
// Deprecated: Use ErrAlreadyRunning.
var ErrRuns = ErrAlreadyRunning
