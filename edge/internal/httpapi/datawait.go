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

// wait waits for a change, if the request has ?wait=. Without an answer, the caller is to get what is there now. False:
// wait has answered.
func (o Data) wait(
	w http.ResponseWriter, r *http.Request, in *Request, ask *wire.DataRequest,
) (answer *wire.DataResponse, ok bool) {
	wait, give, ok := poll(w, in, o.Polls, "data")
	if !ok {
		return nil, false
	}
	defer give()
	if wait == 0 {
		return nil, true
	}
	ctx, cancel := context.WithTimeout(r.Context(), wait+dataWithin)
	defer cancel()
	go func() {
		select {
		case <-o.Ending: // nobody who waits holds up the stop
			cancel()
		case <-ctx.Done():
		}
	}()
	var err error
	if in.Family != route.File && waitsForOneVersion(ask) {
		answer, err = o.waitTogether(ctx, ask, wait)
	} else {
		ask.WaitMs = uint64(wait.Milliseconds())
		answer, err = o.Ask(ctx, ask)
		ask.WaitMs = 0
	}
	if err != nil && (r.Context().Err() != nil || ctx.Err() == nil) {
		o.unanswered(w, r, ask, err)
		return nil, false
	}
	return answer, true
}

func waitsForOneVersion(ask *wire.DataRequest) bool {
	tags := ask.GetIfNoneMatch()
	return len(tags) == 1 && !bytes.ContainsAny(tags[0], "*,") && ask.GetIfMatch() == nil
}

// waitTogether shares one request to the queue among all who wait for the end of one version. Each of them first reads
// that the version is still there. So the shared answer is newer than each request, because no version comes back.
// Without an answer, the time is up.
func (o Data) waitTogether(ctx context.Context, ask *wire.DataRequest, wait time.Duration) (*wire.DataResponse, error) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	if answer, err := o.Ask(ctx, ask); err != nil || !unchanged(answer) {
		return answer, err
	}
	shared, leave := o.watches.join(ctx, o, ask)
	defer leave()
	select {
	case <-shared.done:
		return shared.answer, shared.err
	case <-timer.C:
	case <-ctx.Done():
	}
	return nil, ctx.Err()
}

func unchanged(r *wire.DataResponse) bool { return r.GetAnswer().GetStatus() == http.StatusNotModified }

// version names one version of a value.
type version struct {
	table               wire.DataTable
	namespace, id, etag string
}

// watches are the shared requests to the queue.
type watches struct {
	mu sync.Mutex // guards by and watch.waiting
	by map[version]*watch
}

// watch is one request, which lasts until the version has ended or the last waiter has left.
type watch struct {
	waiting int
	cancel  context.CancelFunc
	done    chan struct{} // is closed when answer and err are set
	answer  *wire.DataResponse
	err     error
}

func (all *watches) join(ctx context.Context, o Data, ask *wire.DataRequest) (one *watch, leave func()) {
	key := version{ask.GetTable(), ask.GetNamespace(), string(ask.GetId()), string(ask.GetIfNoneMatch()[0])}
	all.mu.Lock()
	defer all.mu.Unlock()
	one = all.by[key]
	if one == nil {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		one = &watch{cancel: cancel, done: make(chan struct{})}
		all.by[key] = one
		go one.run(ctx, o, &wire.DataRequest{
			Method: http.MethodGet, Table: key.table, Namespace: key.namespace, Id: ask.GetId(),
			IfNoneMatch: ask.GetIfNoneMatch(),
		})
	}
	one.waiting++
	return one, func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		one.waiting--
		if one.waiting == 0 {
			one.cancel()
			delete(all.by, key)
		}
	}
}

func (w *watch) run(ctx context.Context, o Data, ask *wire.DataRequest) {
	defer close(w.done)
	for again := true; again; again = w.err == nil && unchanged(w.answer) {
		ask.WaitMs = uint64(maxWait.Milliseconds())
		w.answer, w.err = o.Ask(ctx, ask)
	}
}
