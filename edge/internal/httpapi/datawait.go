package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// waitForChange blocks until the value changes, if the request has ?wait=. A nil response means that the
// current value should be read. ok is false if an error response has been written.
func (d Data) waitForChange(
	w http.ResponseWriter, r *http.Request, in *Request, request *wire.DataRequest,
) (response *wire.DataResponse, ok bool) {
	wait, release, ok := beginLongPoll(w, in, d.Polls, "data")
	if !ok {
		return nil, false
	}
	defer release()
	if wait == 0 {
		return nil, true
	}
	ctx, cancel := context.WithTimeout(r.Context(), wait+dataTimeout)
	defer cancel()
	go func() {
		select {
		case <-d.Shutdown: // long polls must not delay the shutdown
			cancel()
		case <-ctx.Done():
		}
	}()
	var err error
	if in.Family != route.File && waitsForOneVersion(request) {
		response, err = d.waitOnSharedWatch(ctx, request, wait)
	} else {
		request.WaitMs = uint64(wait.Milliseconds())
		response, err = d.Ask(ctx, request)
		request.WaitMs = 0
	}
	if err != nil && (r.Context().Err() != nil || ctx.Err() == nil) {
		d.writeQueueError(w, r, request, err)
		return nil, false
	}
	return response, true
}

// waitsForOneVersion reports whether the request's only precondition is If-None-Match with a single ETag.
func waitsForOneVersion(request *wire.DataRequest) bool {
	tags := request.GetIfNoneMatch()
	return len(tags) == 1 && !bytes.ContainsAny(tags[0], "*,") && request.GetIfMatch() == nil
}

// waitOnSharedWatch shares one long poll to the queue among all requests that wait for the same version to be
// replaced. Each request first confirms that this version is still current. Versions are never reused, so the
// shared response is then newer than the request. A nil response means that the wait timed out.
func (d Data) waitOnSharedWatch(
	ctx context.Context, request *wire.DataRequest, wait time.Duration,
) (*wire.DataResponse, error) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	if response, err := d.Ask(ctx, request); err != nil || !isNotModified(response) {
		return response, err
	}
	shared, leave := d.watches.join(ctx, d, request)
	defer leave()
	select {
	case <-shared.done:
		return shared.response, shared.err
	case <-timer.C:
	case <-ctx.Done():
	}
	return nil, ctx.Err()
}

func isNotModified(r *wire.DataResponse) bool {
	return r.GetAnswer().GetStatus() == http.StatusNotModified
}

// valueVersion identifies one version of a stored value.
type valueVersion struct {
	table               wire.DataTable
	namespace, id, etag string
}

// watchSet holds the long polls to the queue that are in progress, one for each version.
type watchSet struct {
	mu        sync.Mutex // guards byVersion and watch.waiters
	byVersion map[valueVersion]*watch
}

// watch is one shared long poll. It runs until the version is replaced or the last waiter has left.
type watch struct {
	waiters  int
	cancel   context.CancelFunc
	done     chan struct{} // closed once response and err are set
	response *wire.DataResponse
	err      error
}

// join adds a waiter to the watch for the request's version, and starts the watch if there is none.
func (s *watchSet) join(ctx context.Context, o Data, request *wire.DataRequest) (entry *watch, leave func()) {
	key := valueVersion{
		request.GetTable(), request.GetNamespace(), string(request.GetId()), string(request.GetIfNoneMatch()[0]),
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	entry = s.byVersion[key]
	if entry == nil {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		entry = &watch{cancel: cancel, done: make(chan struct{})}
		s.byVersion[key] = entry
		go entry.run(ctx, o, &wire.DataRequest{
			Method: http.MethodGet, Table: key.table, Namespace: key.namespace, Id: request.GetId(),
			IfNoneMatch: request.GetIfNoneMatch(),
		})
	}
	entry.waiters++
	return entry, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		entry.waiters--
		if entry.waiters == 0 {
			entry.cancel()
			delete(s.byVersion, key)
		}
	}
}

func (w *watch) run(ctx context.Context, o Data, request *wire.DataRequest) {
	defer close(w.done)
	for again := true; again; again = w.err == nil && isNotModified(w.response) {
		request.WaitMs = uint64(maxWait.Milliseconds())
		w.response, w.err = o.Ask(ctx, request)
	}
}
