package dataapi

import (
	"bytes"
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// waitForChange implements long polling: if the request has ?wait=, it blocks until the value stored in the
// queue service (which holds the /data store) changes. A nil response means that no change was seen, and the
// value should be read normally. ok is false if an error response has been written.
func (d Routes) waitForChange(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, request *wire.DataRequest,
) (response *wire.DataResponse, ok bool) {
	wait, release, ok := httpapi.BeginLongPoll(w, info, d.LongPollSlots, "data")
	if !ok {
		return nil, false
	}
	defer release()
	if wait == 0 {
		return nil, true
	}
	ctx, cancel := context.WithTimeout(r.Context(), wait+httpapi.DataTimeout)
	defer cancel()
	go func() {
		select {
		case <-d.Shutdown: // long polls must not delay the shutdown
			cancel()
		case <-ctx.Done():
		}
	}()
	var err error
	if info.Family != route.File && hasSingleIfNoneMatch(request) {
		response, err = d.waitOnSharedWatch(ctx, request, wait)
	} else {
		request.WaitMs = uint64(max(wait.Milliseconds(), 1)) // without a wait, the client may keep the request
		response, err = d.Queue.ForwardDataRequest(ctx, request)
		request.WaitMs = 0
	}
	// A timeout or a shutdown ends only ctx. That is not an error, and the value is then read normally.
	if err != nil && (r.Context().Err() != nil || ctx.Err() == nil) {
		d.writeQueueError(w, r, request, err)
		return nil, false
	}
	return response, true
}

// hasSingleIfNoneMatch reports whether the request's only precondition is If-None-Match with a single ETag.
func hasSingleIfNoneMatch(request *wire.DataRequest) bool {
	etags := request.GetIfNoneMatch()
	return len(etags) == 1 && !bytes.ContainsAny(etags[0], "*,") && request.GetIfMatch() == nil
}

// waitOnSharedWatch lets all requests that wait for the same version of a value to be replaced share one long
// poll to the queue. Each request first confirms with the queue that this version is still current. Because
// versions are never reused, any change that the shared poll reports happened after that confirmation, so no
// request gets a stale value. A nil response means that the wait timed out.
func (d Routes) waitOnSharedWatch(
	ctx context.Context, request *wire.DataRequest, wait time.Duration,
) (*wire.DataResponse, error) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	if response, err := d.Queue.ForwardDataRequest(ctx, request); err != nil || !isNotModified(response) {
		return response, err
	}
	sharedWatch, leave := d.watches.join(ctx, d, request)
	defer leave()
	select {
	case <-sharedWatch.done:
		return sharedWatch.response, sharedWatch.err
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
	mu        sync.Mutex // guards byVersion and watch.waiterCount
	byVersion map[valueVersion]*watch
}

// watch is one shared long poll. It runs until the version is replaced or the last waiter has left.
type watch struct {
	waiterCount int
	cancel      context.CancelFunc
	done        chan struct{} // closed once response and err are set
	response    *wire.DataResponse
	err         error
}

// join adds a waiter to the watch for the request's version, and starts the watch if there is none.
func (s *watchSet) join(
	ctx context.Context, routes Routes, request *wire.DataRequest,
) (sharedWatch *watch, leave func()) {
	key := valueVersion{
		request.GetTable(), request.GetNamespace(), string(request.GetId()), string(request.GetIfNoneMatch()[0]),
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	sharedWatch = s.byVersion[key]
	if sharedWatch == nil {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		sharedWatch = &watch{cancel: cancel, done: make(chan struct{})}
		s.byVersion[key] = sharedWatch
		go sharedWatch.run(ctx, routes, &wire.DataRequest{
			Method:      http.MethodGet,
			Table:       key.table,
			Namespace:   key.namespace,
			Id:          request.GetId(),
			IfNoneMatch: request.GetIfNoneMatch(),
		})
	}
	sharedWatch.waiterCount++
	return sharedWatch, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		sharedWatch.waiterCount--
		if sharedWatch.waiterCount == 0 {
			sharedWatch.cancel()
			delete(s.byVersion, key)
		}
	}
}

// run repeats the long poll until the value changes or a request fails.
func (w *watch) run(ctx context.Context, routes Routes, request *wire.DataRequest) {
	defer close(w.done)
	for unchanged := true; unchanged; unchanged = w.err == nil && isNotModified(w.response) {
		request.WaitMs = uint64(httpapi.MaxLongPollWait.Milliseconds())
		w.response, w.err = routes.Queue.ForwardDataRequest(ctx, request)
	}
}
