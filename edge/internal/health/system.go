package health

import (
	"fmt"
	"time"
)

const (
	// awayAfter is how long a queue node may be silent. The nodes hear one another at least every 2 s.
	awayAfter = 3 * time.Second
	// lateAfter is how long the run of a schedule may wait for its start.
	lateAfter = 5 * time.Minute
)

// Node is a member of the queue, as the leader sees it.
type Node struct {
	Name   string
	Voter  bool
	Silent time.Duration
	// ClockSkew is how far the node's clock is ahead of the one that the queue trusts. It is 0 for a trusted clock.
	ClockSkew time.Duration
}

// LateSchedule is a schedule that was due, and has not succeeded since.
type LateSchedule struct {
	Job, Schedule string
	Overdue       time.Duration
	Running       bool
	Failure       string // how the last run has ended since then; empty: no such run is known
}

func ofPrograms(facts Facts) (found []Trouble) {
	if facts.NoTable {
		found = append(found, Trouble{
			Kind: NoTable, Tone: Warn, Text: "The edge does not know its functions yet.",
			Why: "No queue node has told the edge.", Do: "`slimfaas logs edge` says whom the edge cannot reach.",
		})
	}
	if facts.NoLeader {
		found = append(found, Trouble{
			Kind: NoLeader, Tone: Bad, Text: "The queue has no leader.",
			Why: "Async calls are refused until most queue nodes are back. Functions that are awake can be called.",
			Do:  "Start the queue nodes that are down. `slimfaas logs queue` says why they ended.",
		})
	}
	if facts.NoScaler {
		found = append(found, Trouble{
			Kind: NoScaler, Tone: Bad, Text: "No scaler leads.",
			Why: "Functions that are awake can be called. None goes to sleep, and none wakes unless a scaler runs.",
			Do:  "Start a scaler if none runs. `slimfaas logs scaler` says what a scaler waits for.",
		})
	}
	return found
}

func ofNodes(nodes []Node) []Trouble {
	var away []string
	voters, there := 0, 0
	for _, n := range nodes {
		if n.Voter {
			voters++
		}
		if n.Silent > awayAfter {
			away = append(away, n.Name)
		} else if n.Voter {
			there++
		}
	}
	if len(away) == 0 {
		return nil
	}
	t := Trouble{
		Kind: NodeAway, Tone: Warn, Text: fmt.Sprintf("The queue node %s is away.", away[0]),
		Why: fmt.Sprintf("%d of %d nodes answer, and the queue needs %d.", there, voters, voters/2+1),
		Do:  fmt.Sprintf("Start %s again, or mend the network. `slimfaas logs queue` says more.", listed(away)),
	}
	if len(away) > 1 {
		t.Text = fmt.Sprintf("The queue nodes %s are away.", listed(away))
	}
	return []Trouble{t}
}

func ofSchedules(schedules []LateSchedule) (found []Trouble) {
	told := map[string]bool{}
	for _, s := range schedules {
		why := quoting(fmt.Sprintf("The last run of %q did not succeed: ", s.Schedule), s.Failure)
		if why == "" && !s.Running && s.Overdue > lateAfter {
			why = fmt.Sprintf("%q was due more than %s ago, and no run goes on.", s.Schedule, lasting(lateAfter))
		}
		if why == "" || told[s.Job] {
			continue
		}
		told[s.Job] = true
		found = append(found, Trouble{
			Kind: Schedule, Tone: Warn, Job: s.Job, Why: why,
			Text: fmt.Sprintf("A schedule of the job %s does not succeed.", s.Job),
			Do:   fmt.Sprintf("`slimfaas jobs %[1]s` lists the runs, and `slimfaas logs %[1]s` shows the last.", s.Job),
		})
	}
	return found
}
