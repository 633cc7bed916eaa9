package stall

import (
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/shared/httpserver"
)

const (
	// trialCheckInterval is the time between two checks of whether a trial is over.
	trialCheckInterval = 10 * time.Millisecond
	// A stream that stays open without stalling passes after trialDuration, or after longTrialDuration while others are
	// being evicted.
	trialDuration     = 2 * stallDelay
	longTrialDuration = time.Second
	// exemptionDuration is how long a connection that has passed needs no further trial.
	exemptionDuration = time.Minute
	// frameHeaderBytes is from RFC 9113.
	frameHeaderBytes = 9
	// trialFrameBytes limits the reads of a body during a trial, and so the frames in which it is sent on. A connection
	// keeps a buffer for the largest frame that it has sent, even after the stream is evicted.
	trialFrameBytes = 4<<10 - frameHeaderBytes
)

// trial is the admission state of a caller's connection. The connection is on trial, and holds a slot, until the
// streams that it has opened have ended, have stalled, or have had the time to.
type trial struct {
	admission     *admission
	socket        httpserver.HTTP2Socket
	receivedBytes int64 // only the connection's reader uses it

	isRunning            atomic.Bool
	sawStream, sawStall  atomic.Bool  // since the trial began
	uncountedStreamCount atomic.Int32 // streams that are open and do not count as stalled
	exemption            expiringFlag
}

// afterRead holds back the n bytes that an idle connection has received until it is admitted. It lets the first frame
// through, because net/http closes a connection whose SETTINGS take two seconds.
func (t *trial) afterRead(n int) {
	if n > 0 && t.receivedBytes > frameHeaderBytes && t.socket.IsIdle() {
		t.awaitAdmission()
	}
	t.receivedBytes += int64(n)
}

// awaitAdmission blocks until the connection may open streams.
func (t *trial) awaitAdmission() {
	if !t.admission.burst.isSet() || t.isRunning.Load() || t.exemption.isSet() {
		return
	}
	if !t.admission.acquire(quota.CallerOf("", t.socket.Peer())) {
		t.exemption.setFor(exemptionDuration) // or its next read would wait as long
		return
	}
	t.sawStream.Store(false)
	t.sawStall.Store(false)
	t.isRunning.Store(true)
	go t.run()
}

func (t *trial) run() {
	// The age counts checks, so that a trial lasts longer on an overloaded edge.
	for age := time.Duration(0); age == 0 || !t.isOver(age); age += trialCheckInterval {
		time.Sleep(trialCheckInterval)
	}
	hadRequest := t.sawStream.Load() || !t.socket.IsIdle()
	if hadRequest && !t.sawStall.Load() {
		t.exemption.setFor(exemptionDuration)
	}
	t.isRunning.Store(false)
	t.admission.release()
}

func (t *trial) isOver(age time.Duration) bool {
	switch {
	case !t.sawStream.Load(): // its requests cannot stall, or their handlers have yet to start
		return t.socket.IsIdle() || age >= stallDelay
	case t.uncountedStreamCount.Load() == 0:
		return true
	case t.admission.evicting.isSet():
		return age >= longTrialDuration
	default:
		return age >= trialDuration
	}
}

// updateTrial reports the state of s to its connection's trial. s.mu must be held.
func (s *Stream) updateTrial(isStalled bool) {
	t := s.trial
	if t == nil {
		return
	}
	if isStalled {
		t.sawStall.Store(true)
	}
	wasUncounted := s.isUncounted
	s.isUncounted = !s.isClosed && (!isStalled || s.IsEvicted())
	switch {
	case s.isUncounted && !wasUncounted:
		t.uncountedStreamCount.Add(1)
		t.sawStream.Store(true)
	case wasUncounted && !s.isUncounted:
		t.uncountedStreamCount.Add(-1)
	}
}

// CloseConnIfCrowded makes the response of a refused stream close its connection gracefully, if many others are waiting
// for admission. The connection would otherwise keep up to 80 KiB of buffers. Its other streams may finish.
func (s *Stream) CloseConnIfCrowded() {
	if s.trial != nil && s.trial.admission.waitingCount.Load() >= crowdSize {
		s.writer.Header().Set("Connection", "close") // net/http sends GOAWAY instead
		s.trial.exemption.setFor(exemptionDuration)  // a reader that waits would keep the buffers
	}
}

func (s *Stream) isOnTrial() bool { return s.trial != nil && s.trial.isRunning.Load() }
