package up

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// slowStartAfter is how long a replica may have a startup problem before the user is told about it.
const slowStartAfter = 5 * time.Second

// statusTracker turns the published states of one function into messages for the user, without repeating any.
type statusTracker struct {
	wanted   int
	awake    bool
	problems map[string]replicaProblem // by replica name
}

// replicaProblem is the reason why a replica is not ready.
type replicaProblem struct {
	text     string
	since    time.Time
	reported bool
}

// update records a new state, and returns messages about what has changed. Each one continues a sentence that
// starts with the function's name.
func (tracker *statusTracker) update(workload *wire.LocalWorkload, now time.Time) (messages []string) {
	awake := slices.ContainsFunc(workload.Replicas, func(r wire.LocalReplica) bool { return r.State == wire.LocalReady })
	problems := map[string]replicaProblem{}
	for _, r := range workload.Replicas {
		before, had := tracker.problems[r.Name]
		switch {
		case r.State == wire.LocalBackoff:
			if before.text != r.Detail {
				messages = append(messages, "is down: "+r.Detail)
			}
			problems[r.Name] = replicaProblem{text: r.Detail, reported: true}
		case (r.State == wire.LocalStarting || r.State == wire.LocalNotReady) && r.Detail != "":
			if !had || before.text != r.Detail {
				before = replicaProblem{text: r.Detail, since: now}
			}
			problems[r.Name] = before
		}
	}
	switch {
	case awake && !tracker.awake:
		messages = append(messages, "is awake")
	case workload.Wanted == 0 && tracker.wanted > 0 && !workload.Restarting:
		messages = append(messages, "sleeps, and wakes with its next call")
	}
	tracker.wanted, tracker.awake, tracker.problems = workload.Wanted, awake, problems
	return messages
}

// overdueMessages returns a message for each problem that has lasted for slowStartAfter and has not been
// reported yet.
func (tracker *statusTracker) overdueMessages(now time.Time) (messages []string) {
	for name, t := range tracker.problems {
		if !t.reported && now.Sub(t.since) >= slowStartAfter {
			t.reported = true
			tracker.problems[name] = t
			messages = append(messages, "is not ready yet: "+t.text)
		}
	}
	return messages
}
