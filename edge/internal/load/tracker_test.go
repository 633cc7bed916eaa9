package load

import "testing"

// A non-waking call counts only as open on its replica, so that a drain waits for it.
func TestNonWakingCallIsNotActivity(t *testing.T) {
	t.Parallel()
	tracker := NewTracker()
	f := tracker.Function("f")
	var r Replica
	call, open := f.Begin(&r, NonWaking)
	call.MarkStreaming()
	if open != 1 || r.Open() != 1 || f.Counts() != (Counts{}) || tracker.Open() != 0 {
		t.Errorf("open %d, %+v", open, f.Counts())
	}
	call.End()
	call.End()
	if r.Open() != 0 || f.lastEnd.Load() != 0 || f.Counts() != (Counts{}) {
		t.Errorf("after its end: open %d, last end %d", r.Open(), f.lastEnd.Load())
	}
}

func TestIdleStreamIsNotActivity(t *testing.T) {
	t.Parallel()
	tracker := NewTracker()
	f, r := tracker.Function("chat"), &Replica{}
	stream, _ := f.Begin(r, Sync)
	stream.MarkIdle() // no effect before MarkStreaming
	stream.MarkStreaming()
	check := func(when string, counts Counts) {
		t.Helper()
		if got := f.Counts(); got != counts || r.Open() != 1 {
			t.Errorf("%s: %+v, open on the replica %d", when, got, r.Open())
		}
	}
	check("at first", Counts{InFlight: 1, Streams: 1})
	stream.MarkIdle()
	stream.MarkIdle()
	check("while idle", Counts{})
	stream.MarkActive()
	stream.MarkActive()
	check("active again", Counts{InFlight: 1, Streams: 1})
	stream.MarkIdle()
	stream.End()
	if got := f.Counts(); got != (Counts{}) || r.Open() != 0 {
		t.Errorf("at the end: %+v, open %d", got, r.Open())
	}
}
