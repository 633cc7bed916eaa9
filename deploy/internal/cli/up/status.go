package up

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// problemReportDelay is how long a replica may have a startup problem before the user is told about it.
const problemReportDelay = 5 * time.Second

// statusTracker turns the successive states that the supervisor reports for one function into messages for
// the user, without repeating any.
type statusTracker struct {
	desiredReplicas int                       // as of the previous update
	wasAwake        bool                      // whether a replica was ready at the previous update
	hasListened     bool                      // whether a replica has ever had a port
	problems        map[string]replicaProblem // by replica name
}

// replicaProblem is the reason why a replica is not ready.
type replicaProblem struct {
	description string
	firstSeenAt time.Time
	wasReported bool
}

// update records the function's current state, workload, and returns messages about what has changed. Each
// one continues a sentence that starts with the function's name.
func (tracker *statusTracker) update(workload *wire.LocalWorkload, now time.Time) (messages []string) {
	awake := slices.ContainsFunc(workload.Replicas, func(r wire.LocalReplica) bool { return r.State == wire.LocalReady })
	problems := map[string]replicaProblem{}
	for _, r := range workload.Replicas {
		problem, hadProblem := tracker.problems[r.Name]
		switch {
		// The replica crashed and waits for a restart. Detail explains its state to the user.
		case r.State == wire.LocalBackoff:
			if problem.description != r.Detail {
				messages = append(messages, "is down: "+r.Detail)
			}
			problems[r.Name] = replicaProblem{description: r.Detail, wasReported: true}
		case (r.State == wire.LocalStarting || r.State == wire.LocalNotReady) && r.Detail != "":
			if !hadProblem || problem.description != r.Detail {
				problem = replicaProblem{description: r.Detail, firstSeenAt: now}
			}
			problems[r.Name] = problem
		}
	}
	switch {
	case awake && !tracker.wasAwake:
		messages = append(messages, "is awake")
	// The count is also zero during a restart, which is not sleep.
	case workload.DesiredReplicas == 0 && tracker.desiredReplicas > 0 && !workload.Restarting:
		messages = append(messages, "is asleep; the next call wakes it")
	}
	tracker.desiredReplicas = workload.DesiredReplicas
	tracker.wasAwake = awake
	tracker.problems = problems
	return messages
}

// takeOverdueMessages returns a message for each problem that has lasted for problemReportDelay and has not been
// reported yet.
func (tracker *statusTracker) takeOverdueMessages(now time.Time) (messages []string) {
	for name, problem := range tracker.problems {
		if !problem.wasReported && now.Sub(problem.firstSeenAt) >= problemReportDelay {
			problem.wasReported = true
			tracker.problems[name] = problem
			messages = append(messages, "is not ready yet: "+problem.description)
		}
	}
	return messages
}
