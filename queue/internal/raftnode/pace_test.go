package raftnode

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	testBeat = defaultElectionTimeout / beatsPerTimeout
	// smallDelay is the time from a beat to the start of a hold, and from there to the event that interrupts
	// it.
	smallDelay    = testBeat / 10
	untilNextBeat = testBeat - smallDelay
)

// measureHold calls hold shortly after a beat and returns how long it blocked. If meanwhile is not nil, it is
// called shortly after hold starts.
func measureHold(hold, meanwhile func()) time.Duration {
	<-time.After(time.Until(notify.Next(time.Now(), testBeat).Add(smallDelay)))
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
		p := &pacer{interval: testBeat, heartbeatHeld: notify.New()}
		holdOnTime := func() { p.holdHeartbeat(ctx, time.Now().Add(-smallDelay)) }
		wantHeld(t, "idle cluster", measureHold(holdOnTime, nil), untilNextBeat)
		wantHeld(t, "a new leader", measureHold(func() { p.holdHeartbeat(ctx, time.Time{}) }, nil), 0)
		wantHeld(t, "a late follower", measureHold(func() { p.holdHeartbeat(ctx, time.Now().Add(-testBeat)) }, nil), 0)
		done := make(chan func(), 1)
		wantHeld(t, "a reader comes", measureHold(holdOnTime, func() { done <- p.beginRead() }), smallDelay)
		p.beginRead()()
		wantHeld(t, "one of two readers is left", measureHold(holdOnTime, nil), 0)
		(<-done)()
		wantHeld(t, "no reader is left", measureHold(holdOnTime, nil), untilNextBeat)
		wantHeld(t, "the node stops", measureHold(holdOnTime, cancel), smallDelay)
	})
}

func TestBlockedTriggerDoesNotDelayHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &pacer{interval: testBeat, heartbeatHeld: notify.New()}
		triggered := notify.New()
		go p.triggerHeartbeats(t.Context(), func() {
			triggered.Send()
			<-t.Context().Done()
		})
		for range 3 {
			wantHeld(t, "the disk hangs", measureHold(func() { p.holdHeartbeat(t.Context(), time.Now()) }, nil), untilNextBeat)
		}
		if len(triggered) == 0 {
			t.Error("the next heartbeat was not triggered")
		}
	})
}

func TestRepeatIsHeldUntilLogGrows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, stop := &pacer{interval: testBeat}, make(chan struct{})
		repeat := func(index uint64, want bool) func() {
			return func() {
				if got := p.holdRepeat(stop, index); got != want {
					t.Errorf("holdRepeat(%d) = %v, want %v", index, got, want)
				}
			}
		}
		p.noteAppend(7)
		wantHeld(t, "nothing happens", measureHold(repeat(7, true), nil), untilNextBeat)
		wantHeld(t, "an entry comes", measureHold(repeat(7, false), func() { p.noteAppend(8) }), smallDelay)
		wantHeld(t, "an entry has come", measureHold(repeat(7, false), nil), 0)
		done := make(chan func(), 1)
		wantHeld(t, "a transfer begins", measureHold(repeat(8, false), func() { done <- p.beginTransfer() }), smallDelay)
		wantHeld(t, "a transfer is in progress", measureHold(repeat(8, false), nil), 0)
		(<-done)()
		wantHeld(t, "a transfer has failed", measureHold(repeat(8, true), nil), untilNextBeat)
		wantHeld(t, "the pipeline ends", measureHold(repeat(8, false), func() { close(stop) }), smallDelay)
	})
}

// Beats are 7.5 s apart here, so waiting for one is noticeable even on a busy machine.
func TestPacingDoesNotDelayReadsOrWrites(t *testing.T) {
	t.Parallel()
	const timeout = 30 * time.Second
	c := newCluster(t, 3, func(config *Config) { config.ElectionTimeout = timeout })
	eventually(t, "members", func() bool {
		for _, n := range c.nodes {
			if votes, _ := n.Votes(); !votes {
				return false
			}
		}
		return true
	})
	c.nodes[0].campaignNow()
	leader := c.nodes[c.waitForLeader()]
	waitsIn := func(event *chan struct{}) func() bool {
		return func() bool {
			leader.transport.pacer.mu.Lock()
			defer leader.transport.pacer.mu.Unlock()
			return *event != nil
		}
	}
	for i := range uint64(3) {
		leader.raft.VerifyLeader()
		eventually(t, "held heartbeat", waitsIn(&leader.transport.pacer.readerArrived))
		if err := leader.ReadBarrier(t.Context()); err != nil { // which gives up after 2 s
			t.Fatal(err)
		}
		eventually(t, "held repeat", waitsIn(&leader.transport.pacer.logChanged))
		began := time.Now()
		c.mustPropose(acceptCall(i+1, []byte("x")))
		c.waitForEqualStates()
		if took := time.Since(began); took > timeout/beatsPerTimeout/2 {
			t.Errorf("the followers have applied a write after %v", took)
		}
	}
}

func TestSingleNodeLeadsWithoutElectionTimeout(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(config *Config) { config.ElectionTimeout = 30 * time.Second })
	c.waitForLeader() // which gives up after 20 s
	c.kill(0)
	c.start(0)
	c.waitForLeader()
}
