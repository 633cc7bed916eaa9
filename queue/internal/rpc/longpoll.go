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
	"github.com/slimfaas/slimfaas/shared/notify"
)

// longPoll calls check until it reports that the call or run id has finished, or until waitMs have passed.
// Between checks, it sleeps until OnApplied signals id.
func (s *Server) longPoll(
	ctx context.Context, id raftcmd.ID, waitMs uint64, check func() (finished bool, err error),
) error {
	wait := time.Duration(min(waitMs, uint64(maxWait/time.Millisecond))) * time.Millisecond
	var ended <-chan struct{}
	if wait > 0 {
		// Register before the first check, so that no signal is missed.
		wakeups, stop, ok := s.waiters.add(id)
		if !ok {
			return connect.NewError(connect.CodeResourceExhausted, errors.New("too many wait for an end; ask without a wait"))
		}
		defer stop()
		ended = wakeups
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for last := wait == 0; ; {
		finished, err := check()
		if err != nil {
			return s.toRPCError(err)
		}
		if finished || last {
			return nil
		}
		select {
		case <-ended:
		case <-timer.C:
			last = true
		case <-ctx.Done():
			return s.toRPCError(ctx.Err())
		}
	}
}

// OnApplied wakes the long polls for the calls and runs that changes have finished. It does not block.
func (s *Server) OnApplied(_ uint64, changes []fsm.Change) {
	s.data.OnApplied(changes)
	if changes == nil { // a snapshot was restored, so anything may have finished
		s.waiters.wakeAll()
		return
	}
	for _, c := range changes {
		if c.Topic == fsm.TopicCall && c.Call.FinishedUnixMs != 0 {
			s.waiters.wake(c.Call.ID)
		}
		if c.Topic == fsm.TopicKind {
			if run, ok := c.Kind.Event.(jobfsm.Changed); ok && run.Finished {
				s.waiters.wake(run.ID)
			}
		}
	}
}

// waiters holds the pending long polls, by the ID of the call or run that they wait for.
type waiters struct {
	mu    sync.Mutex // guards the fields below
	byID  map[raftcmd.ID][]notify.Signal
	count int
}

func (w *waiters) add(id raftcmd.ID) (wakeups <-chan struct{}, stop func(), ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.count >= maxWaiters {
		return nil, nil, false
	}
	c := notify.New()
	w.byID[id] = append(w.byID[id], c)
	w.count++
	return c, func() { w.remove(id, c) }, true
}

func (w *waiters) remove(id raftcmd.ID, c notify.Signal) {
	w.mu.Lock()
	defer w.mu.Unlock()
	rest := slices.DeleteFunc(w.byID[id], func(x notify.Signal) bool { return x == c })
	if len(rest) == 0 {
		delete(w.byID, id)
	} else {
		w.byID[id] = rest
	}
	w.count--
}

func (w *waiters) wake(id raftcmd.ID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.byID[id] {
		c.Send()
	}
}

func (w *waiters) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, list := range w.byID {
		for _, c := range list {
			c.Send()
		}
	}
}
