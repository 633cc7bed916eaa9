package plan

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Hold keeps a stopped container from being started, because the tool that deploys it will start or remove it. The
// zero value allows a start.
type Hold struct {
	Until time.Time
	// IsIndefinite means that the container stays stopped even after Until, when the tool seems to have ended.
	IsIndefinite bool
	// IsStalled means that an indefinite hold has outlasted Until. As after a failed start, the function's exclusive
	// group and its lenient dependents then stop waiting for it.
	IsStalled bool
	// HasFailed means that the hold is indefinite because the deployment has failed.
	HasFailed bool
	Reason    string // for users
}

// LongestHold returns the hold that ends last, or the zero Hold if all have ended.
func LongestHold(now time.Time, holds ...Hold) (longest Hold) {
	for _, hold := range holds {
		if hold.IsIndefinite {
			return hold
		}
		if now.Before(hold.Until) && hold.Until.After(longest.Until) {
			longest = hold
		}
	}
	return longest
}

// describe says why a wanted replica with this hold does not run.
func (h Hold) describe() (Phase, function.Condition) {
	if h.HasFailed {
		return Waiting, function.Condition{Cause: function.CauseCannotRun, Detail: h.Reason}
	}
	if h.IsStalled {
		return Waiting, function.Condition{Cause: function.CauseOther, Detail: h.Reason}
	}
	return Held, function.Condition{Cause: function.CauseOther, Detail: h.Reason}
}

// SetHold replaces the hold of a container.
func (f *Function) SetHold(id string, hold Hold) {
	if ctr := f.containers[id]; ctr != nil {
		ctr.hold = hold
	}
}

// cloneHold returns the hold of the original that new clones would copy. They must not run its version before it may.
func (f *Function) cloneHold() Hold {
	primary := f.primary()
	if primary == nil {
		return Hold{}
	}
	return primary.hold
}
