package dockeragent

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// rename is the last change of a container's name. Updaters such as Portainer stop and rename a container, create one
// with its former name, start that, and then remove the old one, which fails if it runs again.
type rename struct {
	formerName string
	at         time.Time // zero if a previous agent saw it
}

// renames holds the renames of functions' containers by ID, except those of Compose.
type renames map[string]rename

// record notes whether a container's name has changed.
func (r renames) record(now time.Time, before, after *containerInfo) {
	if before.state.Name == after.state.Name {
		return
	}
	if !before.state.IsBeingRecreated && !after.state.IsBeingRecreated {
		r[after.state.ID] = rename{formerName: before.state.Name, at: now}
	}
}

// holdFor leaves a renamed container, and a new one with its former name, to the tool that has renamed it.
func (r renames) holdFor(info *containerInfo) (hold plan.Hold) {
	for id, renamed := range r {
		isReplacement := info.state.Status == plan.Created && info.state.Name == renamed.formerName
		until := renamed.at.Add(compose.GracePeriod)
		if (id == info.state.ID || isReplacement) && until.After(hold.Until) {
			hold = plan.Hold{
				Until:  until,
				Reason: "it waits for the tool that has just renamed " + renamed.formerName + ", and may be replacing it",
			}
		}
	}
	return hold
}

// formerNames returns the former names by container ID.
func (r renames) formerNames() map[string]string {
	formerNames := map[string]string{}
	for id, renamed := range r {
		formerNames[id] = renamed.formerName
	}
	return formerNames
}

// isBeingReplaced reports whether a tool has just renamed one of w's containers, or created one in place of the last.
// The caller holds Driver.mu.
func (inv *inventory) isBeingReplaced(w *workload) bool {
	if time.Since(w.returnedAt) < compose.GracePeriod {
		return true
	}
	for _, info := range w.containers {
		if info.state.IsBeingRecreated || time.Now().Before(inv.renames.holdFor(info).Until) {
			return true
		}
	}
	return false
}
