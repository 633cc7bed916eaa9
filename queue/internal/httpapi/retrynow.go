package httpapi

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// retryCalls gives an extra attempt to the call named by the id parameter, or to all of a function's calls that wait
// for a retry.
func (r request) retryCalls(ctx context.Context) (any, error) {
	if r.query.Has("id") == (r.function != "") {
		return nil, badRequest("Set either id or function: POST /async-calls/retry?function=name.")
	}
	var id raftcmd.ID
	if r.function == "" {
		parsed, err := callid.ParseElementID(r.query.Get("id"))
		if err != nil {
			return nil, badRequest("id: " + err.Error() + ".")
		}
		id = raftcmd.ID(parsed)
		var refusal error
		if err := r.ReadState(ctx, func(m *fsm.Machine) { refusal = checkRetry(m, id) }); err != nil {
			return nil, err
		}
		if refusal != nil {
			return nil, refusal
		}
	}
	count, err := r.RetryNow(ctx, r.function, id)
	return callview.RetryResult{Retried: count}, err
}

// checkRetry explains why a call cannot be retried now, or returns nil if it can.
func checkRetry(m *fsm.Machine, id raftcmd.ID) error {
	var reason string
	switch c, exists := m.Call(id); {
	case !exists:
		return newRouteError(wire.Code_CODE_NOT_FOUND, "This call does not exist, or its status has expired.")
	case c.WaitsForRetry():
		return nil
	case c.IsBlocked:
		holder, _, _ := m.KeyHolder(c.Function, c.OrderingKey)
		reason = "it waits for call " + holder.String() + ", which holds its ordering key. Retry that call instead."
	case c.State == fsm.Delayed:
		reason = "its caller asked for a delay. To run it earlier, cancel it and send it again."
	case c.State == fsm.Queued:
		reason = "it is already due. `slimfaas explain` says why the function's calls wait."
	case c.State == fsm.Dead:
		reason = "it has failed permanently. Use `slimfaas dead-letters redrive` to retry it."
	case c.FinishedUnixMs != 0:
		reason = "it has finished."
	default:
		reason = "an attempt is in progress."
	}
	return newRouteError(wire.Code_CODE_CONFLICT, "The call is not waiting for a retry: "+reason)
}
