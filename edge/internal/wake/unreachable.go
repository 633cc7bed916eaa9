package wake

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const reportedReadyPollInterval = 50 * time.Millisecond

// AwaitReportedReady wakes a function whose replicas cannot be leased, and waits until the orchestrator reports one as
// ready. Its errors are those of Acquire.
func (w *Waker) AwaitReportedReady(
	ctx context.Context, f *replica.Function, caller quota.Caller, timeout time.Duration,
) error {
	release, err := w.ReservePending(caller)
	if err != nil {
		return err
	}
	defer release()
	defer f.Load().BeginPending()()
	w.Wake(f)
	for deadline := time.Now().Add(timeout); f.StartHistory().ReadySince.IsZero(); {
		switch {
		case f.Record().GetDeleted():
			return replica.ErrFunctionRemoved
		case len(f.Record().GetProblems()) > 0:
			return replica.ErrInvalidConfig
		case f.StoppedBy(time.Now()) != "":
			return replica.ErrStopped
		case time.Now().After(deadline):
			return replica.ErrWaitTimeout
		case !notify.Sleep(ctx, reportedReadyPollInterval):
			return ctx.Err()
		}
	}
	return nil
}
