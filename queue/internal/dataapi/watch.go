package dataapi

import (
	"context"
	"fmt"
	"sync"
	"time"

	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/shared/api/data"
)

// maxLongPolls limits the requests that wait for a change.
const maxLongPolls = 10_000

// awaitChange waits until the item (a stored value or file) under key differs from lastSeen or expires, or
// until the deadline. Items are compared by ETag, their version number. It returns the current item, which
// may be unchanged. If there is none, it returns the zero Item, whose ETag is 0.
func (s *Service) awaitChange(
	ctx context.Context, key datafsm.ItemKey, lastSeen *datafsm.Item, deadline time.Time,
) (datafsm.Item, error) {
	changed, unregister, ok := s.longPolls.register(key)
	if !ok {
		detail := fmt.Sprintf("%d requests are already waiting for changes. Retry later.", maxLongPolls)
		return datafsm.Item{}, newProblemError(data.Busy(detail, time.Second))
	}
	defer unregister()
	// The item may have changed before the long poll was registered.
	if current := s.getItem(key); current.ETag != lastSeen.ETag {
		return current, nil
	}
	if expiresAt := time.UnixMilli(lastSeen.ExpiresAtMs); lastSeen.ExpiresAtMs != 0 && expiresAt.Before(deadline) {
		deadline = expiresAt
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-changed:
		// A read normally needs a read barrier, which confirms that this node's state is up to date. A new
		// version of the item can be returned without one, because a write that this node has applied is
		// committed.
		if current := s.getItem(key); current.ETag != lastSeen.ETag && current.ETag != 0 {
			return current, nil
		}
	case <-timer.C:
	case <-ctx.Done():
		return datafsm.Item{}, fmt.Errorf("waiting for a change: %w", ctx.Err())
	}
	if err := s.node.ReadBarrier(ctx); err != nil {
		return datafsm.Item{}, err
	}
	return s.getItem(key), nil
}

// watchSet holds the pending long polls, by the item that they wait for. The zero value is ready to use.
type watchSet struct {
	mu           sync.Mutex // guards the fields below, and itemWatch.waiterCount
	byKey        map[datafsm.ItemKey]*itemWatch
	totalWaiters int
}

// itemWatch is shared by the long polls that wait for the same item.
type itemWatch struct {
	changed     chan struct{} // closed on the next change
	waiterCount int
}

// register adds a long poll for an item. changed is closed when the item changes, and the caller must call
// unregister when it stops waiting. ok is false if maxLongPolls requests are waiting already.
func (w *watchSet) register(key datafsm.ItemKey) (changed <-chan struct{}, unregister func(), ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.totalWaiters >= maxLongPolls {
		return nil, nil, false
	}
	entry := w.byKey[key]
	if entry == nil {
		if w.byKey == nil {
			w.byKey = map[datafsm.ItemKey]*itemWatch{}
		}
		entry = &itemWatch{changed: make(chan struct{})}
		w.byKey[key] = entry
	}
	w.totalWaiters++
	entry.waiterCount++
	return entry.changed, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.totalWaiters--
		entry.waiterCount--
		if entry.waiterCount == 0 && w.byKey[key] == entry {
			delete(w.byKey, key)
		}
	}, true
}

// wake notifies the long polls that wait for the item under key.
func (w *watchSet) wake(key datafsm.ItemKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if entry := w.byKey[key]; entry != nil {
		close(entry.changed)
		delete(w.byKey, key)
	}
}

// wakeAll notifies every long poll, whether or not its item has changed, as when this node loses the
// leadership.
func (w *watchSet) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, entry := range w.byKey {
		close(entry.changed)
	}
	clear(w.byKey)
}
