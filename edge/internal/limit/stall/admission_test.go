package stall

import (
	"net/http/httptest"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// idleSocket is an idle connection on which input is waiting.
type idleSocket struct {
	endlessSocket
	peer byte
}

func (s idleSocket) Peer() netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, s.peer}) }
func (idleSocket) IsIdle() bool       { return true }

// connectIdle returns connections of one address that have received their SETTINGS.
func connectIdle(b *Budget, peer byte, count int) (meters []*Meter) {
	for range count {
		m := b.NewMeter(idleSocket{peer: peer}).(*Meter)
		_, _ = m.Read(make([]byte, 100))
		meters = append(meters, m)
	}
	return meters
}

// openOnEach opens a stream on all connections at once, and returns how long the last one has waited.
func openOnEach(meters []*Meter, stalls bool) time.Duration {
	start := time.Now()
	var readers sync.WaitGroup
	for _, m := range meters {
		readers.Go(func() {
			_, _ = m.Read(make([]byte, 100))
			s := &Stream{trial: m.trial}
			s.updateTrial(false)
			s.updateTrial(stalls)
		})
	}
	readers.Wait()
	return time.Since(start)
}

func TestBurstIsAdmittedInTurns(t *testing.T) {
	dialMany := func(a *admission) {
		for range burstDials {
			a.recordDial()
		}
	}
	for name, test := range map[string]struct {
		before func(*admission)
		stalls bool
		turn   time.Duration
	}{
		"no burst":                 {(*admission).recordDial, false, 0},
		"after a burst":            {func(a *admission) { dialMany(a); time.Sleep(burstDuration) }, false, 0},
		"quiet, among dials":       {dialMany, false, trialDuration},
		"quiet, among evictions":   {(*admission).recordEviction, false, longTrialDuration},
		"stalled, among evictions": {(*admission).recordEviction, true, trialCheckInterval},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				defer time.Sleep(longTrialDuration) // for the trials to end
				b := newTestBudget(1)
				meters := connectIdle(b, 1, 3*maxTrials)
				test.before(b.admission)
				if got := openOnEach(meters, test.stalls); got != 2*test.turn {
					t.Errorf("the last connection waited for %v, want %v", got, 2*test.turn)
				}
				time.Sleep(longTrialDuration)
				b.admission.recordEviction()
				hasPassed := test.turn > 0 && !test.stalls
				if got := openOnEach(meters, true); (got == 0) != hasPassed {
					t.Errorf("it waited for %v in the next burst; passed a trial: %t", got, hasPassed)
				}
			})
		})
	}
}

func refusalClosesConn(m *Meter) bool {
	s := &Stream{trial: m.trial, writer: httptest.NewRecorder()}
	s.CloseConnIfCrowded()
	return s.writer.Header().Get("Connection") == "close"
}

func TestAdmissionIsFairAndBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(longTrialDuration) // for the trials to end
		b := newTestBudget(1)
		crowd := connectIdle(b, 1, 33*maxTrials)
		other := connectIdle(b, 2, 1)
		b.admission.burst.setFor(time.Hour)
		b.admission.evicting.setFor(time.Hour)
		crowdWait := make(chan time.Duration)
		go func() { crowdWait <- openOnEach(crowd, false) }()
		synctest.Wait()
		if got := openOnEach(other, false); got > longTrialDuration {
			t.Errorf("another address waited for %v, want at most one trial", got)
		}
		if !refusalClosesConn(other[0]) {
			t.Error("a refusal leaves the connection open next to a crowd")
		}
		if got := <-crowdWait; got != maxAdmissionWait || len(b.admission.queues) > 0 {
			t.Errorf("the crowd waited for %v, and left %d queues", got, len(b.admission.queues))
		}
		if refusalClosesConn(other[0]) {
			t.Error("a refusal closes the connection although none is waiting")
		}
	})
}
