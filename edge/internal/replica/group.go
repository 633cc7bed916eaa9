package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// ErrCallerHoldsGroup means that the function can take the call only after its caller has stopped.
var ErrCallerHoldsGroup = errors.New("the caller holds the exclusive group that the function is waiting for")

// AwaitsTurn reports whether the function takes no calls before its GroupHolder has stopped.
func (f *Function) AwaitsTurn() bool {
	if f.GroupHolder() == "" || f.PausedBy() != "" || f.TakesNested() {
		return false
	}
	return len(f.PendingDependencies()) > 0 || (f.Record().GetDesiredReplicas() == 0 && len(f.UsableReplicas()) == 0)
}

// HasSharedAddress reports whether other programs have the address of one of its replicas.
func (f *Function) HasSharedAddress() bool {
	return slices.ContainsFunc(f.Replicas(), func(r *Replica) bool { return r.hasSharedAddress })
}

// GroupHolder returns the member of an exclusive group that keeps the function, or one of its dependencies, from
// running. It is empty if there is none.
func (f *Function) GroupHolder() string { return f.Record().GetGroupHolder() }

// GroupHolderFor is like GroupHolder, but hides the name of a private function from an external caller.
func (f *Function) GroupHolderFor(isInternalCaller bool) string {
	name := f.GroupHolder()
	if name == "" || isInternalCaller {
		return name
	}
	if holder, ok := f.set.Get(name); ok && holder.Spec().DefaultVisibility == function.Public {
		return name
	}
	return "another function"
}

// LongestDrain returns the limit of the drain that calls wait for, which is the function's own or its GroupHolder's.
// It is zero if there is none.
func (f *Function) LongestDrain() time.Duration {
	ms := f.Record().GetLongestDrainMs()
	if holder, ok := f.set.Get(f.GroupHolder()); ok {
		ms = max(ms, holder.Record().GetLongestDrainMs())
	}
	return time.Duration(ms) * time.Millisecond
}
