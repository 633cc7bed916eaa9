package localapi

import (
	"context"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ErrNoJoin is the former name of ErrJoinUnsupported.
//
// Deprecated: Use ErrJoinUnsupported.
var ErrNoJoin = ErrJoinUnsupported

// ErrLost is the former name of ErrSupervisorExited.
//
// Deprecated: Use ErrSupervisorExited.
var ErrLost = ErrSupervisorExited

// ErrAway is the former name of ErrSupervisorUnavailable.
//
// Deprecated: Use ErrSupervisorUnavailable.
var ErrAway = ErrSupervisorUnavailable

// ErrRuns is the former name of ErrAlreadyRunning.
//
// Deprecated: Use ErrAlreadyRunning.
var ErrRuns = ErrAlreadyRunning

// Refused is the former name of JoinRejectedError.
//
// Deprecated: Use JoinRejectedError.
type Refused = JoinRejectedError

// ErrUnknown is the former name of ErrUnknownFunction.
//
// Deprecated: Use ErrUnknownFunction.
var ErrUnknown = ErrUnknownFunction

// ErrEpoch is the former name of ErrStaleEpoch.
//
// Deprecated: Use ErrStaleEpoch.
var ErrEpoch = ErrStaleEpoch

// Change is the former name of PostScaleRequest.
//
// Deprecated: Use PostScaleRequest.
func (c *Client) Change(
	ctx context.Context, path string, request any,
) (int, wire.LocalScaled, error) {
	return c.PostScaleRequest(ctx, path, request)
}
