package localapi

import (
	"context"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ErrNoJoin means that the running supervisor is too old to support a join, by which another project adds its
// functions to it. It is the former name of ErrJoinUnsupported.
//
// Deprecated: Use ErrJoinUnsupported.
var ErrNoJoin = ErrJoinUnsupported

// ErrLost means that the supervisor's response stream ended after it had accepted a join. It is the former
// name of ErrSupervisorExited.
//
// Deprecated: Use ErrSupervisorExited.
var ErrLost = ErrSupervisorExited

// ErrAway means that the supervisor cannot be reached or is stopping. It is the former name of
// ErrSupervisorUnavailable.
//
// Deprecated: Use ErrSupervisorUnavailable.
var ErrAway = ErrSupervisorUnavailable

// ErrRuns rejects a request to add a function or job that the supervisor already runs. It is the former name
// of ErrAlreadyRunning.
//
// Deprecated: Use ErrAlreadyRunning.
var ErrRuns = ErrAlreadyRunning

// ErrUnknown rejects a request for a function that does not exist. It is the former name of
// ErrUnknownFunction.
//
// Deprecated: Use ErrUnknownFunction.
var ErrUnknown = ErrUnknownFunction

// ErrEpoch rejects a request from a scaler that is no longer the leader: its epoch (leadership term) is lower
// than one seen before. It is the former name of ErrStaleEpoch.
//
// Deprecated: Use ErrStaleEpoch.
var ErrEpoch = ErrStaleEpoch

// Change posts a scale or wake request to path. It is the former name of PostScaleRequest.
//
// Deprecated: Use PostScaleRequest.
func (c *Client) Change(
	ctx context.Context, path string, request any,
) (int, wire.LocalScaled, error) {
	return c.PostScaleRequest(ctx, path, request)
}
