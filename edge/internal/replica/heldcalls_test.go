package replica

import (
	"testing"
	"time"
)

func TestReleasesLeaveGapsForTheDrainToEnd(t *testing.T) {
	t.Parallel()
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	var pace releasePace
	expectDue := func(heldSince, want int64) {
		t.Helper()
		if got := pace.dueAt(at(heldSince), 30*time.Second).Unix(); got != want {
			t.Fatalf("a call held since %d is due at %d, want %d", heldSince, got, want)
		}
	}
	expectDue(0, 30)
	pace.begin(at(30))
	pace.end(at(30))
	expectDue(30, 31) // a series of short calls waits long only once
	pace.begin(at(31))
	pace.end(at(41))
	expectDue(32, 71)
	pace.begin(at(71))
	expectDue(72, 101) // while calls stay open, the gaps grow until they are longer than the calls
	pace.begin(at(101))
	expectDue(102, 191)
}
