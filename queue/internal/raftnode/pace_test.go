package raftnode

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	testBeat = electionTimeout / beatsPerTimeout
	// soonAfter is when the tests of the pacer begin to hold after a beat, and how much later something happens.
	soonAfter = testBeat / 10
	toTheBeat = testBeat - soonAfter
)

// held measures a hold that begins soon after a beat. Meanwhile, something may happen.
func held(hold, meanwhile func()) time.Duration {
	<-time.After(time.Until(notify.Next(time.Now(), testBeat).Add(soonAfter)))
	if meanwhile != nil {
		defer time.AfterFunc(soonAfter, meanwhile).Stop()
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

func TestAHeartbeatWaitsForItsBeatOnlyWhileNobodyNeedsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		life, end := context.WithCancel(t.Context())
		p := &pacer{every: testBeat, held: notify.New()}
		punctual := func() { p.holdHeartbeat(life, time.Now().Add(-soonAfter)) }
		wantHeld(t, "all is well", held(punctual, nil), toTheBeat)
		wantHeld(t, "a new leader", held(func() { p.holdHeartbeat(life, time.Time{}) }, nil), 0)
		wantHeld(t, "a late follower", held(func() { p.holdHeartbeat(life, time.Now().Add(-testBeat)) }, nil), 0)
		done := make(chan func(), 1)
		wantHeld(t, "a reader comes", held(punctual, func() { done <- p.hurry() }), soonAfter)
		p.hurry()()
		wantHeld(t, "one of two readers is left", held(punctual, nil), 0)
		(<-done)()
		wantHeld(t, "no reader is left", held(punctual, nil), toTheBeat)
		wantHeld(t, "the node stops", held(punctual, end), soonAfter)
	})
}

func TestAHangingOrderDelaysNoHeartbeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &pacer{every: testBeat, held: notify.New()}
		ordered := notify.New()
		go p.orderHeartbeats(t.Context(), func() {
			ordered.Send()
			<-t.Context().Done()
		})
		for range 3 {
			wantHeld(t, "the disk hangs", held(func() { p.holdHeartbeat(t.Context(), time.Now()) }, nil), toTheBeat)
		}
		if len(ordered) == 0 {
			t.Error("the next heartbeat was not ordered")
		}
	})
}

func TestARepeatRestsUntilTheLogGrows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, stop := &pacer{every: testBeat}, make(chan struct{})
		repeat := func(index uint64, want bool) func() {
			return func() {
				if got := p.holdRepeat(stop, index); got != want {
					t.Errorf("the repeat of %d may rest again: %v, want %v", index, got, want)
				}
			}
		}
		p.logging(7)
		wantHeld(t, "nothing happens", held(repeat(7, true), nil), toTheBeat)
		wantHeld(t, "an entry comes", held(repeat(7, false), func() { p.logging(8) }), soonAfter)
		wantHeld(t, "an entry has come", held(repeat(7, false), nil), 0)
		done := make(chan func(), 1)
		wantHeld(t, "a hand-over begins", held(repeat(8, false), func() { done <- p.keepAwake() }), soonAfter)
		wantHeld(t, "a hand-over has begun", held(repeat(8, false), nil), 0)
		(<-done)()
		wantHeld(t, "a hand-over has failed", held(repeat(8, true), nil), toTheBeat)
		wantHeld(t, "the pipeline ends", held(repeat(8, false), func() { close(stop) }), soonAfter)
	})
}

// Beats are 7.5 s apart here, so whatever waits for a beat is noticed on the busiest machine.
func TestReadsAndWritesOfAnIdleClusterWaitForNoBeat(t *testing.T) {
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
	c.nodes[0].standNow()
	leader := c.nodes[c.leader()]
	waitsIn := func(event *chan struct{}) func() bool {
		return func() bool {
			leader.filter.pace.mu.Lock()
			defer leader.filter.pace.mu.Unlock()
			return *event != nil
		}
	}
	for i := range uint64(3) {
		leader.raft.VerifyLeader()
		eventually(t, "held heartbeat", waitsIn(&leader.filter.pace.read))
		if err := leader.ReadBarrier(t.Context()); err != nil { // which gives up after 2 s
			t.Fatal(err)
		}
		eventually(t, "resting repeat", waitsIn(&leader.filter.pace.logged))
		began := time.Now()
		c.mustPropose(accept(i+1, []byte("x")))
		c.settle()
		if took := time.Since(began); took > timeout/beatsPerTimeout/2 {
			t.Errorf("the followers have applied a write after %v", took)
		}
	}
}

func TestANodeThatIsTheWholeClusterLeadsWithoutATimeout(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(config *Config) { config.ElectionTimeout = 30 * time.Second })
	c.leader() // which gives up after 20 s
	c.kill(0)
	c.start(0)
	c.leader()
}
