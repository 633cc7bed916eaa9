package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestDoctorAdvisesStartingOnlyQueueNodesThatAreSilent(t *testing.T) {
	t.Parallel()
	running := func(name string, otherHistories ...string) Process {
		return Process{Program: QueueNode, Name: name, Status: &wire.ProcessStatus{OtherHistories: otherHistories}}
	}
	silent := func(name string) Process { return Process{Program: QueueNode, Name: name} }
	for name, c := range map[string]struct {
		nodes          []Process
		want, unwanted []string
	}{
		"no node responds": {
			want: []string{"Start the queue nodes that are down"},
		},
		"two nodes are down": {
			nodes:    []Process{running("queue-0"), silent("queue-1"), silent("queue-2")},
			want:     []string{"Start queue-1 and queue-2,", "queue.join=true", lostMajorityPage},
			unwanted: []string{"queue-0", "histories"},
		},
		"all nodes run": {
			nodes:    []Process{running("queue-0"), running("queue-1"), running("queue-2")},
			want:     []string{"All queue nodes are running", "Raft port", lostMajorityPage},
			unwanted: []string{"Start", "histories"},
		},
		"all nodes run with different histories": {
			nodes:    []Process{running("queue-0", "queue-1", "queue-2"), running("queue-1", "queue-2"), running("queue-2")},
			want:     []string{"queue-0, queue-1 and queue-2 have different histories", lostMajorityPage},
			unwanted: []string{"Start", "Raft port"},
		},
		"a node that could decide between two histories is down": {
			nodes: []Process{running("queue-0", "queue-1"), running("queue-1", "queue-0"), silent("queue-2")},
			want:  []string{"queue-0 and queue-1 have different histories", "Start queue-2 first"},
		},
	} {
		now := time.Now()
		var got string
		checks := Diagnose(&Installation{Processes: c.nodes, Issues: Find(Input{NoQueueLeader: true}, now)}, now)
		for _, issue := range checks[slices.IndexFunc(checks, func(check Check) bool { return check.Name == "queue" })].Issues {
			got += issue.Text + " " + issue.Remedy + "\n"
		}
		for _, text := range c.want {
			if !strings.Contains(got, text) {
				t.Errorf("%s: the issues are %q, want them to contain %q", name, got, text)
			}
		}
		for _, text := range c.unwanted {
			if strings.Contains(got, text) {
				t.Errorf("%s: the issues are %q, want them without %q", name, got, text)
			}
		}
	}
}
