package decide

// KeepAwake is the stage of an operator's request to keep every function awake.
type KeepAwake int

// The stages of the request.
const (
	MaySleep    KeepAwake = iota // there is no request
	WakeInOrder                  // functions wait for their dependencies
	WakeNow                      // the wait for dependencies has timed out
)

const causeKeepAwake = "an operator keeps every function awake (slimfaas wake-all)"

// decidePaused holds a paused function at zero. Open sync calls are left to the drain. Async calls that await their
// callback have no open connection, so they are waited for here.
func decidePaused(f *Function) Decision {
	d := Decision{
		Kind: Operator, PausedBy: f.Name, Reason: "an operator paused it", WhatWouldChangeIt: "slimfaas resume " + f.Name,
	}
	if f.Wanted > 0 && f.Demand.Running+f.Demand.Awaiting > 0 {
		d.Replicas, d.Kind = f.Wanted, Keep
		d.Reason += "; its running async calls finish first"
	}
	if f.RaisedWhilePaused {
		d.Warnings = []string{
			"something started it during the pause, such as kubectl, docker or a scaler of an earlier release; " +
				"SlimFaas stops it again",
		}
	}
	return d
}

// pausedDependency returns a paused function without which the sleeping function f cannot start, or "".
func (fa *Facts) pausedDependency(f *Function) string {
	if !fa.anyPaused || f.Wanted > 0 {
		return ""
	}
	waiting, _ := fa.unreadyDependencies(f) // excludes cycles, so the recursion ends
	for _, name := range waiting {
		if fa.byName[name].Paused {
			return name
		}
		if paused := fa.pausedDependency(fa.byName[name]); paused != "" {
			return paused
		}
	}
	return ""
}
