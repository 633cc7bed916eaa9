package override

import "github.com/slimfaas/slimfaas/shared/wire"

// handoverName is the reserved name of the override that requests a handover. Its replica count is 1 for
// OpensRestricted.
const handoverName = "hand-over/"

// Handover is the instruction to point all routed Kubernetes Services at their pods, before an uninstall.
type Handover struct {
	Since int64 // when the instruction was given, in Unix milliseconds on the queue's clock
	// OpensRestricted includes the Services whose access rules only the edges enforce.
	OpensRestricted bool
}

// HandoverOp returns the operation that requests a handover. It must follow KeepAwakeOp, and applies until that is
// undone or repeated.
func HandoverOp(opensRestricted bool) *wire.Op {
	if opensRestricted {
		return setOverrideOp(handoverName, 1, overrideLifetime)
	}
	return setOverrideOp(handoverName, 0, overrideLifetime)
}

// FindHandover returns the instruction that applies, or the zero value.
func FindHandover(overrides []*wire.Override) Handover {
	keepAwake, isKeptAwake := FindKeepAwake(overrides)
	for _, o := range overrides {
		since := o.GetUntilUnixMs() - overrideLifetime.Milliseconds()
		if o.GetFunction() == handoverName && isKeptAwake && since >= keepAwake.Since {
			return Handover{Since: since, OpensRestricted: o.GetReplicas() == 1}
		}
	}
	return Handover{}
}
