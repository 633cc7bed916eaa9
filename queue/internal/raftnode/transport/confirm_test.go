package transport

import (
	"testing"
	"time"
)

// A follower confirms this node's leadership by responding in the same Raft term. Only responses to requests
// that were sent after a given time count.
func TestOnlyResponsesToLaterRequestsConfirm(t *testing.T) {
	t.Parallel()
	var c Confirmations
	start := time.Now()
	voters := []string{"b", "c"}
	wantConfirmations := func(situation string, term uint64, wantCount int) {
		t.Helper()
		if got, _ := c.CountSince(voters, term, start); got != wantCount {
			t.Errorf("%s: %d confirm term %d, want %d", situation, got, term, wantCount)
		}
	}
	wantConfirmations("no responses", 3, 0)
	// The arguments are the follower, when the request was sent, the request's term and the response's term.
	c.Record("b", start.Add(-time.Second), 3, 3)
	c.Record("c", start, 3, 3)
	wantConfirmations("responses to requests sent at or before the start", 3, 0)
	c.Record("b", start.Add(time.Millisecond), 3, 4)
	wantConfirmations("response from a later term", 3, 0)
	// changed is closed when the count may have changed.
	_, changed := c.CountSince(voters, 3, start)
	c.Record("b", start.Add(time.Millisecond), 3, 3)
	select {
	case <-changed:
	default:
		t.Error("the waiter was not notified")
	}
	wantConfirmations("one response", 3, 1)
	wantConfirmations("one response, counted for another term", 2, 0)
	c.Record("b", start.Add(-time.Second), 3, 3)
	wantConfirmations("older response arrives late", 3, 1)
	c.Record("x", start.Add(time.Millisecond), 3, 3)
	wantConfirmations("response from a non-voter", 3, 1)
	c.Record("c", start.Add(time.Millisecond), 3, 3)
	wantConfirmations("both voters have responded", 3, 2)
	c.Record("b", start.Add(2*time.Millisecond), 5, 5)
	c.Record("b", start.Add(3*time.Millisecond), 3, 3)
	wantConfirmations("one node has moved to a later term", 3, 1)
	wantConfirmations("in the next term", 5, 1)
}
