package wire

import "github.com/slimfaas/slimfaas/shared/function"

// Condition returns why the replica is not ready.
func (r *Replica) Condition() function.Condition {
	return function.Condition{
		Cause:      function.Cause(r.GetCause()),
		CrashCount: int(r.GetCrashCount()),
		Detail:     r.GetDetail(),
	}
}

// Condition returns why the replica is not ready.
func (r *LocalReplica) Condition() function.Condition {
	return function.Condition{Cause: r.Cause, CrashCount: r.CrashCount, Detail: r.Detail, Failure: r.Failure}
}

// SetCondition sets Detail together with its code. A condition without a text clears both.
func (r *LocalReplica) SetCondition(c function.Condition) {
	if c.Detail == "" {
		c = function.Condition{}
	}
	r.Cause = c.Cause
	r.CrashCount = c.CrashCount
	r.Detail = c.Detail
	r.Failure = c.Failure
}

// Code returns the code of the record's reason.
func (r *FunctionRecord) Code() function.ReasonCode { return function.ReasonCode(r.GetReasonCode()) }

// View returns the failed start as the HTTP API shows it. The result is zero if s is nil.
func (s *FailedStart) View() function.FailedStart {
	return function.FailedStart{Cause: function.Cause(s.GetCause()), Detail: s.GetDetail(), AtUnixMs: s.GetAtUnixMs()}
}

// WaitsForDependency reports whether the function's start, or its calls, wait for a dependency that is not ready.
func (r *FunctionRecord) WaitsForDependency() bool {
	return len(r.GetAwaited()) > 0 || r.Code() == function.CodeDependencies
}

// IsComingUp reports whether the function is being started, or will be after a pause or its wait for a turn.
func (r *FunctionRecord) IsComingUp() bool {
	if r.GetPausedBy() != "" || r.GetGroupHolder() != "" {
		return true
	}
	for _, replica := range r.GetReplicas() {
		if replica.GetState() == ReplicaState_REPLICA_STATE_READY {
			return false
		}
	}
	return r.GetDesiredReplicas() > 0
}
