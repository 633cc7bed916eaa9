package httpapi

import (
	"errors"

	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// HeaderOutcome tells the caller of a failed submission whether the call was enqueued: "none" means that
// it was not, and "unknown" that it may have been. The error body has the same value, but a response to
// HEAD has no body.
const HeaderOutcome = "Outcome"

// ReasonUnreachable is the usual reason why a request to the queue had no effect.
const ReasonUnreachable = "the queue is unreachable or has no quorum. Retry the request."

// ReasonDiskFull explains wire.Reason_REASON_DISK. External callers see it, so it names no path.
const ReasonDiskFull = "the queue's disk is nearly full. Free or add disk space, then retry. " +
	"`slimfaas doctor` names the queue node."

// DetailQueueTooOld is the problem detail for queueclient.ErrLeaderTooOld. The queue refuses an operation until all of
// its nodes support it.
const DetailQueueTooOld = "Nothing was changed: a queue node runs an older release. " +
	"Upgrade the queue nodes, then retry."

// QueueProblems has a route's words for each way in which a request to the queue can fail. The zero value suits a read.
type QueueProblems struct {
	// Unknown says that a change may have been applied, and how to find out. Every change must set it.
	Unknown problem.Problem
	// These optional problems say that nothing was changed.
	Unreachable, Full problem.Problem
}

// For returns the problem for an error of the queue's client.
func (q QueueProblems) For(err error) problem.Problem {
	isChange := q.Unknown.Status != 0
	switch {
	case isChange && !errors.Is(err, queueclient.ErrNotApplied):
		return q.Unknown
	case errors.Is(err, queueclient.ErrLeaderTooOld):
		p := orUnavailable(q.Unreachable, "") // for the route's problem type
		p.Detail = DetailQueueTooOld
		return p
	case errors.Is(err, queueclient.ErrFull) && q.Full.Status != 0:
		return q.Full
	case isChange:
		return orUnavailable(q.Unreachable, "Nothing was changed: "+ReasonUnreachable)
	}
	return orUnavailable(q.Unreachable, "The queue did not respond. Retry the request.")
}

func orUnavailable(p problem.Problem, detail string) problem.Problem {
	if p.Status != 0 {
		return p
	}
	return problem.FromCode(wire.Code_CODE_UNAVAILABLE, detail)
}

// EnqueueError is the error for a call whose acceptance the queue did not confirm.
type EnqueueError interface {
	error
	// ID returns the ID that was assigned to the call.
	ID() string
	// Code returns the class of the failure, such as a full or unavailable queue.
	Code() wire.Code
	// OutcomeUnknown reports whether the call was sent to the queue and may have been committed.
	OutcomeUnknown() bool
}
