package supervisor

import (
	"strings"
	"testing"
)

func TestAStartThatCannotSucceedEnds(t *testing.T) {
	t.Parallel()
	var given []string
	r := newRefusals(map[string]int{"edge": 1, "queue": 3}, "/logs", func(err error) { given = append(given, err.Error()) })
	for range 3 {
		r.add("queue-0", "exit status 1", "damaged")
	}
	r.add("edge-0", "exit status 1", "EDGE_FRONT is wrong")
	if len(given) != 0 {
		t.Fatalf("one damaged node and one end of the edge: %q", given)
	}
	r.add("edge-0", "exit status 1", "EDGE_FRONT is wrong")
	r.add("edge-0", "exit status 1", "EDGE_FRONT is wrong")
	if len(given) != 1 || !strings.Contains(given[0], "EDGE_FRONT is wrong") {
		t.Errorf("the edge cannot start: %q", given)
	}

	given = nil
	r = newRefusals(map[string]int{"edge": 1}, "/logs", func(err error) { given = append(given, err.Error()) })
	r.ready()
	r.add("edge-0", "exit status 1", "")
	r.add("edge-0", "exit status 1", "")
	if len(given) != 0 {
		t.Errorf("what dies after the start ends the stack: %q", given)
	}
}
