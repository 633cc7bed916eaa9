// Package rest lets a program without work run on one processor, and gives busy event loops a processor more.
//
// With several processors, Go's runtime wakes a second thread whenever a goroutine becomes ready. For a heartbeat,
// that wake costs more than the heartbeat does.
package rest

import (
	"context"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	// lookEvery is how often the program's processor time is read.
	lookEvery = time.Second
	// calmLooks is how many looks in a row must find no work before the program rests.
	calmLooks = 5
	// mostUsed is the processor time between two looks above which the program has work, also without a call of Work.
	mostUsed = lookEvery / 20
)

// process is the state of this process, because GOMAXPROCS belongs to the process.
var process = state{narrow: func() { runtime.GOMAXPROCS(1) }, widen: widen}

// widen takes the processors which Go finds, and no fewer than least.
func widen(least int) {
	runtime.SetDefaultGOMAXPROCS()
	if runtime.GOMAXPROCS(0) < least {
		runtime.GOMAXPROCS(least)
	}
}

// Work says that a piece of work begins. A program that rests has all its processors back when Work returns. In a busy
// program, Work only reads a flag. Safe for concurrent use.
func Work() { process.work() }

// Need says that the program needs so many of Go's processors for its work, also on a machine with fewer. Need does
// nothing without Allow. Safe for concurrent use.
func Need(processors int) { process.need(processors) }

// Allow lets the program rest until end is called. Where GOMAXPROCS is set, that value alone counts.
func Allow() (end func()) {
	if os.Getenv("GOMAXPROCS") != "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	process.allow(true)
	var watching sync.WaitGroup
	watching.Go(func() { process.watch(ctx, processorTime) })
	return func() {
		cancel()
		watching.Wait()
		process.allow(false)
	}
}

// state says whether a program rests.
type state struct {
	narrow func()          // takes all processors but one
	widen  func(least int) // gives the processors back
	calm   atomic.Bool     // no work has begun since the last look

	mu      sync.Mutex // guards the fields below, and orders the calls of narrow and widen
	looks   int        // in a row that found no work; calmLooks: the program rests
	least   int        // processors at work
	allowed bool       // the number of processors may change
}

func (s *state) allow(changes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.allowed, s.least = changes, 0
}

func (s *state) need(processors int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.allowed || processors <= s.least {
		return
	}
	s.least = processors
	if s.looks < calmLooks {
		s.widen(s.least)
	}
}

func (s *state) work() {
	if s.calm.Load() {
		s.stir()
	}
}

// stir ends the rest, or the wait for the rest.
func (s *state) stir() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.looks == calmLooks {
		s.widen(s.least)
	}
	s.looks = 0
	s.calm.Store(false)
}

// watch looks for work until ctx ends. used returns the processor time that the program has used so far.
func (s *state) watch(ctx context.Context, used func() time.Duration) {
	defer s.stir()
	tick := notify.NewTicker(lookEvery)
	defer tick.Stop()
	for before := used(); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		now := used()
		if now-before > mostUsed {
			s.stir()
		}
		before = now
		s.look()
	}
}

// look counts a look without work, and begins the rest after enough of them.
func (s *state) look() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.calm.Swap(true) || s.looks == calmLooks {
		return
	}
	s.looks++
	if s.looks == calmLooks {
		s.narrow()
	}
}
