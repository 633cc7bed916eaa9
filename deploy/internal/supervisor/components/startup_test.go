package components

import (
	"strings"
	"testing"
)

// A program, such as "queue", runs as one or more processes, such as "queue-0". The start is aborted once all
// processes of one program have failed twice.
func TestStartupAbortsWhenAllProcessesOfAProgramKeepFailing(t *testing.T) {
	t.Parallel()
	var abortReasons []string
	monitor := newStartupMonitor(map[string]int{"edge": 1, "queue": 3}, "/logs", func(err error) {
		abortReasons = append(abortReasons, err.Error())
	})
	for range 3 {
		monitor.recordFailure("queue-0", "exit status 1", "damaged")
	}
	monitor.recordFailure("edge-0", "exit status 1", "EDGE_FRONT is wrong")
	if len(abortReasons) != 0 {
		t.Fatalf("aborted for one damaged node and one exit of the edge: %q", abortReasons)
	}
	monitor.recordFailure("edge-0", "exit status 1", "EDGE_FRONT is wrong")
	monitor.recordFailure("edge-0", "exit status 1", "EDGE_FRONT is wrong")
	if len(abortReasons) != 1 || !strings.Contains(abortReasons[0], "EDGE_FRONT is wrong") {
		t.Errorf("the edge cannot start: %q", abortReasons)
	}

	abortReasons = nil
	monitor = newStartupMonitor(map[string]int{"edge": 1}, "/logs", func(err error) {
		abortReasons = append(abortReasons, err.Error())
	})
	monitor.markReady()
	monitor.recordFailure("edge-0", "exit status 1", "")
	monitor.recordFailure("edge-0", "exit status 1", "")
	if len(abortReasons) != 0 {
		t.Errorf("a failure after startup aborted the stack: %q", abortReasons)
	}
}
