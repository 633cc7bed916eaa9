package loadreport

import "testing"

// A non-waking call counts only as open on its replica, so that a drain waits for it.
func TestNonWakingCallIsNotActivity(t *testing.T) {
	t.Parallel()
	tracker := NewTracker()
	f := tracker.Function("f")
	var r Replica
	call, openCalls := f.BeginCall(&r, NonWaking)
	call.MarkStreaming()
	if openCalls != 1 {
		t.Errorf("open calls from BeginCall() = %d, want 1", openCalls)
	}
	if got := r.OpenCalls(); got != 1 {
		t.Errorf("OpenCalls() = %d, want 1", got)
	}
	if got := f.Counts(); got != (Counts{}) {
		t.Errorf("Counts() = %+v, want all zero", got)
	}
	if got := tracker.ActiveCount(); got != 0 {
		t.Errorf("ActiveCount() = %d, want 0", got)
	}
	call.End()
	call.End()
	if r.OpenCalls() != 0 || f.lastActivityAt.Load() != 0 || f.Counts() != (Counts{}) {
		t.Errorf("after its end: open %d, last end %d", r.OpenCalls(), f.lastActivityAt.Load())
	}
}

func TestIdleStreamIsNotActivity(t *testing.T) {
	t.Parallel()
	tracker := NewTracker()
	f, r := tracker.Function("chat"), &Replica{}
	stream, _ := f.BeginCall(r, Sync)
	stream.MarkIdle() // no effect before MarkStreaming
	stream.MarkStreaming()
	checkCounts := func(stage string, want Counts) {
		t.Helper()
		if got := f.Counts(); got != want || r.OpenCalls() != 1 {
			t.Errorf("%s: %+v, open on the replica %d", stage, got, r.OpenCalls())
		}
	}
	checkCounts("at first", Counts{SyncCalls: 1, Streams: 1})
	stream.MarkIdle()
	stream.MarkIdle()
	checkCounts("while idle", Counts{})
	stream.MarkActive()
	stream.MarkActive()
	checkCounts("active again", Counts{SyncCalls: 1, Streams: 1})
	stream.MarkIdle()
	stream.End()
	if got := f.Counts(); got != (Counts{}) || r.OpenCalls() != 0 {
		t.Errorf("at the end: %+v, open %d", got, r.OpenCalls())
	}
}
