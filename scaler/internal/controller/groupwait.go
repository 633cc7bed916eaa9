package controller

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// GroupWaits returns the work that keeps members of exclusive groups waiting, by member. It is nil on a standby scaler.
func (c *Controller) GroupWaits(ctx context.Context) map[string]string {
	members := c.Workloads.Snapshot().GroupMembers
	if len(members) == 0 {
		return nil
	}
	waits := map[string]string{}
	err := c.runAsLeader(ctx, queueSnapshot{}, func(t *leaderTerm) {
		for _, name := range members {
			if st := t.states[name]; st != nil {
				if work := st.describeGroupWait(); len(work) > 0 {
					waits[name] = strings.Join(work, ", ")
				}
			}
		}
	})
	if err != nil {
		return nil
	}
	return waits
}

// describeGroupWait lists the work of the group's holder, and of its dependents, that the function is waiting for.
func (st *functionState) describeGroupWait() (work []string) {
	for _, f := range st.turn.WaitsFor {
		add := func(count int, noun, plural string) {
			if count > 1 {
				noun = plural
			}
			if count > 0 {
				work = append(work, fmt.Sprintf("%s to finish %d %s", f.Name, count, noun))
			}
		}
		streaming := max(f.OpenCalls.Streams-f.OpenCalls.Standing, 0)
		add(streaming, "streaming response", "streaming responses")
		add(f.RunningRequests()-streaming, "request", "requests")
		add(f.OpenCalls.Standing-f.OpenCalls.Silent, "active stream or connection", "active streams or connections")
	}
	slices.Sort(work)
	return work
}
