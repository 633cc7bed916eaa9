package supervisor

import (
	"strings"
	"testing"
)

func TestStartupAbortsWhenAllProcessesOfAProgramKeepFailing(t *testing.T) {
	t.Parallel()
	var aborts []string
	r := newStartupMonitor(map[string]int{"edge": 1, "queue": 3}, "/logs", func(err error) {
		aborts = append(aborts, err.Error())
	})
	for range 3 {
		r.recordFailure("queue-0", "exit status 1", "damaged")
	}
	r.recordFailure("edge-0", "exit status 1", "EDGE_FRONT is wrong")
	if len(aborts) != 0 {
		t.Fatalf("aborted for one damaged node and one exit of the edge: %q", aborts)
	}
	r.recordFailure("edge-0", "exit status 1", "EDGE_FRONT is wrong")
	r.recordFailure("edge-0", "exit status 1", "EDGE_FRONT is wrong")
	if len(aborts) != 1 || !strings.Contains(aborts[0], "EDGE_FRONT is wrong") {
		t.Errorf("the edge cannot start: %q", aborts)
	}

	aborts = nil
	r = newStartupMonitor(map[string]int{"edge": 1}, "/logs", func(err error) { aborts = append(aborts, err.Error()) })
	r.markReady()
	r.recordFailure("edge-0", "exit status 1", "")
	r.recordFailure("edge-0", "exit status 1", "")
	if len(aborts) != 0 {
		t.Errorf("a failure after startup aborted the stack: %q", aborts)
	}
}
