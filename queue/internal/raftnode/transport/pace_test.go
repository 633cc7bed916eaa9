package transport

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	testTick = testElectionTimeout / TicksPerTimeout
	// smallDelay is the time from a tick to the start of a hold, and from there to the event that interrupts
	// it.
	smallDelay    = testTick / 10
	untilNextTick = testTick - smallDelay
)

// measureHold calls hold shortly after a tick and returns how long it blocked. If meanwhile is not nil, it is
// called shortly after hold starts.
func measureHold(hold, meanwhile func()) time.Duration {
	<-time.After(time.Until(notify.Next(time.Now(), testTick).Add(smallDelay)))
	if meanwhile != nil {
		defer time.AfterFunc(smallDelay, meanwhile).Stop()
	}
	began := time.Now()
	hold()
	return time.Since(began)
}

func wantHeld(t *testing.T, what string, got, want time.Duration) {
	t.Helper()
	if got != want {
		t.Errorf("%s: held for %v, want %v", what, got, want)
	}
}

func TestHeartbeatIsHeldOnlyWhileIdle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		p := &Pacer{interval: testTick, heartbeatDelayed: notify.New()}
		holdOnTime := func() { p.delayHeartbeat(ctx, time.Now().Add(-smallDelay)) }
		wantHeld(t, "idle cluster", measureHold(holdOnTime, nil), untilNextTick)
		wantHeld(t, "a new leader", measureHold(func() { p.delayHeartbeat(ctx, time.Time{}) }, nil), 0)
		wantHeld(t, "a late follower", measureHold(func() { p.delayHeartbeat(ctx, time.Now().Add(-testTick)) }, nil), 0)
		done := make(chan func(), 1)
		wantHeld(t, "a reader comes", measureHold(holdOnTime, func() { done <- p.BeginRead() }), smallDelay)
		p.BeginRead()()
		wantHeld(t, "one of two readers is left", measureHold(holdOnTime, nil), 0)
		(<-done)()
		wantHeld(t, "no reader is left", measureHold(holdOnTime, nil), untilNextTick)
		wantHeld(t, "the node stops", measureHold(holdOnTime, cancel), smallDelay)
	})
}

func TestBlockedTriggerDoesNotDelayHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &Pacer{interval: testTick, heartbeatDelayed: notify.New()}
		triggered := notify.New()
		go p.TriggerHeartbeats(t.Context(), func() {
			triggered.Send()
			<-t.Context().Done()
		})
		for range 3 {
			wantHeld(t, "the disk hangs", measureHold(func() { p.delayHeartbeat(t.Context(), time.Now()) }, nil), untilNextTick)
		}
		if len(triggered) == 0 {
			t.Error("the next heartbeat was not triggered")
		}
	})
}

func TestRepeatIsHeldUntilLogGrows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, stop := &Pacer{interval: testTick}, make(chan struct{})
		repeat := func(index uint64, want bool) func() {
			return func() {
				if got := p.delayRepeat(stop, index); got != want {
					t.Errorf("holdRepeat(%d) = %v, want %v", index, got, want)
				}
			}
		}
		p.NoteAppend(7)
		wantHeld(t, "nothing happens", measureHold(repeat(7, true), nil), untilNextTick)
		wantHeld(t, "an entry comes", measureHold(repeat(7, false), func() { p.NoteAppend(8) }), smallDelay)
		wantHeld(t, "an entry has come", measureHold(repeat(7, false), nil), 0)
		done := make(chan func(), 1)
		wantHeld(t, "a transfer begins", measureHold(repeat(8, false), func() { done <- p.BeginTransfer() }), smallDelay)
		wantHeld(t, "a transfer is in progress", measureHold(repeat(8, false), nil), 0)
		(<-done)()
		wantHeld(t, "a transfer has failed", measureHold(repeat(8, true), nil), untilNextTick)
		wantHeld(t, "the pipeline ends", measureHold(repeat(8, false), func() { close(stop) }), smallDelay)
	})
}
