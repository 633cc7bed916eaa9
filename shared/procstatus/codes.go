package procstatus

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Code returns the code of the reason, whichever release has responded.
func (e *Explanation) Code() function.ReasonCode { return e.ReasonCode.OrLegacy(e.Reason) }

// Code returns the code of the reason, whichever release has responded.
func (f *ListedFunction) Code() function.ReasonCode { return f.ReasonCode.OrLegacy(f.Reason) }

// IsWaitingForCalls reports whether open calls or connections delay a drain, whichever release has responded.
func (e *Explanation) IsWaitingForCalls() bool {
	return e.AwaitsOpenCalls || (e.ReasonCode == "" && slices.ContainsFunc(e.WaitingFor, function.IsLegacyWaitForCalls))
}
