package transport

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// testTick is the interval of the Pacer under test. The Pacer saves CPU wake-ups by holding an idle
	// leader's messages until the next tick, a multiple of that interval.
	testTick = testElectionTimeout / TicksPerTimeout
	// smallDelay separates the steps in measureDelay: the tick, the call of wait, and the call of interrupt.
	smallDelay    = testTick / 10
	untilNextTick = testTick - smallDelay
)

// measureDelay calls wait shortly after a tick and returns how long it blocked. If interrupt is not nil, it
// is called shortly after wait starts.
func measureDelay(wait, interrupt func()) time.Duration {
	<-time.After(time.Until(notify.NextAligned(time.Now(), testTick).Add(smallDelay)))
	if interrupt != nil {
		defer time.AfterFunc(smallDelay, interrupt).Stop()
	}
	startedAt := time.Now()
	wait()
	return time.Since(startedAt)
}

func wantDelay(t *testing.T, situation string, got, want time.Duration) {
	t.Helper()
	if got != want {
		t.Errorf("%s: delayed for %v, want %v", situation, got, want)
	}
}

func TestHeartbeatIsDelayedOnlyWhileIdle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		p := &Pacer{interval: testTick, heartbeatDelayed: notify.NewSignal()}
		// delayHeartbeat's argument is the send time of the last acknowledged request. It waits for the first
		// tick after that time, unless a linearizable read is in progress. BeginRead starts such a read, and
		// returns the function that ends it.
		delayRecentHeartbeat := func() { p.delayHeartbeat(ctx, time.Now().Add(-smallDelay)) }
		wantDelay(t, "idle cluster", measureDelay(delayRecentHeartbeat, nil), untilNextTick)
		wantDelay(t, "a new leader", measureDelay(func() { p.delayHeartbeat(ctx, time.Time{}) }, nil), 0)
		wantDelay(t, "a late follower", measureDelay(func() { p.delayHeartbeat(ctx, time.Now().Add(-testTick)) }, nil), 0)
		endFuncs := make(chan func(), 1)
		wantDelay(t, "a read begins", measureDelay(delayRecentHeartbeat, func() { endFuncs <- p.BeginRead() }), smallDelay)
		// A second read begins and ends at once, while the first is still in progress.
		p.BeginRead()()
		wantDelay(t, "one of two readers is left", measureDelay(delayRecentHeartbeat, nil), 0)
		(<-endFuncs)()
		wantDelay(t, "no reader is left", measureDelay(delayRecentHeartbeat, nil), untilNextTick)
		wantDelay(t, "the node stops", measureDelay(delayRecentHeartbeat, cancel), smallDelay)
	})
}

// The trigger is the callback with which TriggerHeartbeats makes Raft queue the next heartbeat. If it blocks,
// as on a stalled disk, heartbeats must still go out at each tick.
func TestBlockedTriggerDoesNotDelayHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &Pacer{interval: testTick, heartbeatDelayed: notify.NewSignal()}
		triggered := notify.NewSignal()
		go p.TriggerHeartbeats(t.Context(), func() {
			triggered.Send()
			<-t.Context().Done()
		})
		for range 3 {
			wantDelay(t, "the disk hangs", measureDelay(func() {
				p.delayHeartbeat(t.Context(), time.Now())
			}, nil), untilNextTick)
		}
		if len(triggered) == 0 {
			t.Error("the next heartbeat was not triggered")
		}
	})
}

// A repeat is a request that only resends an unchanged commit index.
func TestRepeatIsDelayedUntilLogGrows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, stop := &Pacer{interval: testTick}, make(chan struct{})
		// index is the last log index when the repeat was made. NoteAppend tells the Pacer of a new last
		// index.
		delayRepeatAt := func(index uint64, wantReachedTick bool) func() {
			return func() {
				if got := p.delayRepeat(stop, index); got != wantReachedTick {
					t.Errorf("delayRepeat(%d) = %v, want %v", index, got, wantReachedTick)
				}
			}
		}
		p.NoteAppend(7)
		wantDelay(t, "nothing happens", measureDelay(delayRepeatAt(7, true), nil), untilNextTick)
		wantDelay(t, "an entry is appended", measureDelay(delayRepeatAt(7, false), func() { p.NoteAppend(8) }), smallDelay)
		wantDelay(t, "an entry was appended before", measureDelay(delayRepeatAt(7, false), nil), 0)
		wantDelay(t, "the pipeline ends", measureDelay(delayRepeatAt(8, false), func() { close(stop) }), smallDelay)
	})
}
