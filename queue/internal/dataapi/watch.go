package dataapi

import (
	"context"
	"fmt"
	"sync"
	"time"

	kind "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/shared/data"
)

// mostWaiting bounds the requests that wait for a change.
const mostWaiting = 10_000

// await returns what is there when the item has changed or ended, or at the deadline. The result may be the same item.
func (s *Service) await(ctx context.Context, what kind.Changed, it *kind.Item, deadline time.Time) (kind.Item, error) {
	changed, leave, ok := s.watches.join(what)
	if !ok {
		why := fmt.Sprintf("%d requests wait for changes already. Ask again.", mostWaiting)
		return kind.Item{}, refuse(data.Busy(why, time.Second))
	}
	defer leave()
	if now := s.look(what); now.ETag != it.ETag {
		return now, nil
	}
	if end := time.UnixMilli(it.End); it.End != 0 && end.Before(deadline) {
		deadline = end
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-changed:
		// A write that this node has applied is committed, so the waiters need no barrier.
		if now := s.look(what); now.ETag != it.ETag && now.ETag != 0 {
			return now, nil
		}
	case <-timer.C:
	case <-ctx.Done():
		return kind.Item{}, fmt.Errorf("waiting for a change: %w", ctx.Err())
	}
	if err := s.node.ReadBarrier(ctx); err != nil {
		return kind.Item{}, err
	}
	return s.look(what), nil
}

// watches are the requests that wait, by what they wait for. The zero value has none.
type watches struct {
	mu      sync.Mutex // guards both, and watch.waiting
	by      map[kind.Changed]*watch
	waiting int
}

type watch struct {
	changed chan struct{} // is closed at the next change
	waiting int
}

func (w *watches) join(what kind.Changed) (changed <-chan struct{}, leave func(), ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting >= mostWaiting {
		return nil, nil, false
	}
	one := w.by[what]
	if one == nil {
		if w.by == nil {
			w.by = map[kind.Changed]*watch{}
		}
		one = &watch{changed: make(chan struct{})}
		w.by[what] = one
	}
	w.waiting++
	one.waiting++
	return one.changed, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.waiting--
		one.waiting--
		if one.waiting == 0 && w.by[what] == one {
			delete(w.by, what)
		}
	}, true
}

func (w *watches) wake(what kind.Changed) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if one := w.by[what]; one != nil {
		close(one.changed)
		delete(w.by, what)
	}
}

func (w *watches) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, one := range w.by {
		close(one.changed)
	}
	clear(w.by)
}
