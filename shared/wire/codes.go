package wire

import "github.com/slimfaas/slimfaas/shared/function"

// Condition returns why the replica is not ready, whichever release has reported it.
func (r *Replica) Condition() function.Condition {
	c := function.Condition{Cause: function.Cause(r.GetCause()), CrashCount: int(r.GetCrashCount()), Detail: r.GetDetail()}
	return c.OrLegacy(r.GetInstance())
}

// Code returns the code of the record's reason, whichever release has written it.
func (r *FunctionRecord) Code() function.ReasonCode {
	if r.GetIdle() {
		return function.CodeIdle
	}
	return function.ReasonCode(r.GetReasonCode()).OrLegacy(r.GetReason())
}

// View returns the failed start as the HTTP API shows it, or nil if s is nil.
func (s *FailedStart) View() *function.FailedStart {
	if s == nil {
		return nil
	}
	return &function.FailedStart{Cause: function.Cause(s.GetCause()), Detail: s.GetDetail(), AtUnixMs: s.GetAtUnixMs()}
}
