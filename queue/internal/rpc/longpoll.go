package rpc

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// longPoll calls check until it reports that the async call or job run with the given ID has finished, or
// until waitMs have passed. Between checks, it sleeps until OnApplied sees that ID finish.
func (s *Server) longPoll(
	ctx context.Context, id raftcmd.ID, waitMs uint64, check func() (finished bool, err error),
) error {
	wait := time.Duration(min(waitMs, uint64(maxLongPollDuration/time.Millisecond))) * time.Millisecond
	var finishedSignal <-chan struct{}
	if wait > 0 {
		// Register before the first check, so that no signal is missed.
		wakeups, stop, ok := s.waiters.add(id)
		if !ok {
			return connect.NewError(connect.CodeResourceExhausted, errors.New(
				"too many long-polling requests; retry without a wait"))
		}
		defer stop()
		finishedSignal = wakeups
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for isLastCheck := wait == 0; ; {
		finished, err := check()
		if err != nil {
			return s.toRPCError(err)
		}
		if finished || isLastCheck {
			return nil
		}
		select {
		case <-finishedSignal:
		case <-timer.C:
			isLastCheck = true
		case <-ctx.Done():
			return s.toRPCError(ctx.Err())
		}
	}
}

// OnApplied is called with the changes of each applied Raft entry, and wakes the long polls for the calls and
// runs that have finished. It does not block.
func (s *Server) OnApplied(_ uint64, changes []fsm.Change) {
	// The data API, which serves stored values and files, needs the changes too.
	s.data.OnApplied(changes)
	if changes == nil { // a snapshot was restored, so anything may have finished
		s.waiters.wakeAll()
		return
	}
	for _, c := range changes {
		if c.Topic == fsm.TopicCall && c.Call.FinishedUnixMs != 0 {
			s.waiters.wake(c.Call.ID)
		}
		if c.Topic == fsm.TopicKind { // a change in a pluggable state machine, such as that of jobs
			if run, ok := c.KindChange.Event.(jobfsm.ChangeEvent); ok && run.Finished {
				s.waiters.wake(run.ID)
			}
		}
	}
}

// longPollWaiters holds the pending long polls, by the ID of the call or run that they wait for.
type longPollWaiters struct {
	mu    sync.Mutex // guards the fields below
	byID  map[raftcmd.ID][]notify.Signal
	count int
}

// add registers a long poll for id. The caller must call stop when it is done. ok is false if maxLongPolls
// are already pending.
func (w *longPollWaiters) add(id raftcmd.ID) (wakeups <-chan struct{}, stop func(), ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.count >= maxLongPolls {
		return nil, nil, false
	}
	signal := notify.NewSignal()
	w.byID[id] = append(w.byID[id], signal)
	w.count++
	return signal, func() { w.remove(id, signal) }, true
}

func (w *longPollWaiters) remove(id raftcmd.ID, signal notify.Signal) {
	w.mu.Lock()
	defer w.mu.Unlock()
	remaining := slices.DeleteFunc(w.byID[id], func(x notify.Signal) bool { return x == signal })
	if len(remaining) == 0 {
		delete(w.byID, id)
	} else {
		w.byID[id] = remaining
	}
	w.count--
}

func (w *longPollWaiters) wake(id raftcmd.ID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.byID[id] {
		c.Send()
	}
}

func (w *longPollWaiters) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, list := range w.byID {
		for _, c := range list {
			c.Send()
		}
	}
}
