package stall

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// maxIntakeBytes limits the data that all connections together have received beyond their allowances, and that is
	// neither read nor counted as stalled yet.
	maxIntakeBytes = 16 << 20
	// intakePeriod is how often the count starts anew, because it includes bytes that no body ever gets, such as
	// framing. A connection waits for at most one period.
	intakePeriod = time.Second
	// intakeTurns prolongs a period by as many turns in the scheduler's queue. However overloaded the edge is, a period
	// then covers the few turns that it takes to probe and evict a stream.
	intakeTurns = 32
	// maxYielding is how many connections may wait in the scheduler's queue to read data that nobody wants yet.
	maxYielding = 8
)

// intake is the total of what the Meters of a Budget count.
type intake struct {
	hasRoom  notify.Signal // wakes the connection that has waited longest
	yielding chan struct{} // a semaphore of maxYielding
	period   atomic.Uint64 // the number of the current period

	mu          sync.Mutex // guards all below, and changes of period
	bytes       int64
	periodEnded chan struct{} // nil until the period has counted something
}

func newIntake() *intake {
	return &intake{hasRoom: notify.NewSignal(), yielding: make(chan struct{}, maxYielding)}
}

// yield lets the other goroutines run. However many connections call it, they delay those goroutines little.
func (in *intake) yield() {
	in.yielding <- struct{}{}
	runtime.Gosched()
	<-in.yielding
}

// add changes the total by delta, unless the period has ended.
func (in *intake) add(period uint64, delta int64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if period != in.period.Load() {
		return
	}
	if in.periodEnded == nil {
		in.periodEnded = make(chan struct{})
		time.AfterFunc(intakePeriod, in.endPeriod)
	}
	in.bytes += delta
	if in.bytes < maxIntakeBytes {
		in.hasRoom.Send()
	}
}

func (in *intake) endPeriod() {
	for range intakeTurns {
		runtime.Gosched()
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.period.Add(1)
	in.bytes = 0
	close(in.periodEnded)
	in.periodEnded = nil
}

// isFull reports whether connections must wait, and returns a channel that is closed at the end of the period.
func (in *intake) isFull() (isFull bool, periodEnded <-chan struct{}) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.bytes < maxIntakeBytes {
		in.hasRoom.Send() // the caller may have taken the signal, and may have nothing to read
		return false, nil
	}
	return true, in.periodEnded
}
