package rpc

import (
	"context"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// watchGap is how long a scaler may take from one WatchWorkers to the next, or to find a new leader.
	watchGap = time.Second
	// tidyEvery is how often the leader looks for functions whose time is up, while there are any functions.
	tidyEvery = 5 * time.Second
)

// watchers are the scalers that wait for changes of workers. The zero value has none.
type watchers struct {
	mu        sync.Mutex
	open      int
	last      time.Time     // when the last watch was answered
	namespace string        // of SlimFaas, as scalers say
	news      chan struct{} // closed when somebody has to look again; nil: nobody waits
	leading   bool
	stopping  bool
}

// change runs f, and makes everybody look again.
func (w *watchers) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	if w.news != nil {
		close(w.news)
		w.news = nil
	}
}

// next returns the channel that tells of the next change, and whether this node still serves watches.
func (w *watchers) next() (news <-chan struct{}, serving bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.news == nil {
		w.news = make(chan struct{})
	}
	return w.news, w.leading && !w.stopping
}

// await says whether a scaler watches, after waiting a moment for one.
func (w *watchers) await(ctx context.Context) (namespace string, watched bool) {
	ctx, cancel := context.WithTimeout(ctx, watchGap)
	defer cancel()
	for {
		news, _ := w.next()
		w.mu.Lock()
		namespace, watched = w.namespace, w.open > 0 || time.Since(w.last) < watchGap
		w.mu.Unlock()
		if watched {
			return namespace, true
		}
		select {
		case <-news:
		case <-ctx.Done():
			return namespace, false
		}
	}
}

// WorkersChanged follows the state machine. The node must be set up to call it.
func (s *Server) WorkersChanged(_ uint64, changes []fsm.Change) {
	for i := range changes {
		c := &changes[i]
		if c.Topic == fsm.TopicSession || c.Topic == fsm.TopicKind && c.Kind.Kind == worker.Kind.Number {
			s.watchers.change(func() {})
			return
		}
	}
}

// Drain ends the watches of scalers, because the node stops.
func (s *Server) Drain() { s.watchers.change(func() { s.watchers.stopping = true }) }

// LeadWorkers removes the workers of edges that have ended, and looks after their names. ctx ends with the leadership.
func (s *Server) LeadWorkers(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	w := &s.watchers
	w.change(func() { w.leading = true })
	defer w.change(func() { w.leading = false })
	tasks.Go(func() { s.releaseClaimedNames(ctx) })
	tasks.Go(func() { s.tidyNames(ctx) })
	for ctx.Err() == nil {
		news, _ := w.next()
		var orphans *wire.WorkerCommand
		s.config.Node.View(func(m *fsm.Machine) { orphans = worker.Orphans(m) })
		if orphans != nil {
			if _, err := s.proposeWorkers(ctx, orphans); err != nil {
				s.config.Log.Debug("removing workers failed, trying again", "err", err)
				notify.Pause(ctx, watchGap)
			}
			continue
		}
		select {
		case <-news:
		case <-ctx.Done():
		}
	}
}

// WatchWorkers tells a scaler who is registered.
func (s *Server) WatchWorkers(
	ctx context.Context, r *connect.Request[wire.WatchWorkersRequest],
) (*connect.Response[wire.WatchWorkersResponse], error) {
	if err := (leader{s}).Read(ctx, func(*fsm.Machine) {}); err != nil {
		return nil, err
	}
	w := &s.watchers
	w.change(func() { w.open, w.namespace = w.open+1, r.Msg.GetNamespace() })
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.open--
		if ctx.Err() == nil { // a scaler that has hung up does not ask again
			w.last = time.Now()
		}
	}()
	wait := min(r.Msg.GetWaitMs(), uint64(maxWait.Milliseconds()))
	over := time.NewTimer(time.Duration(wait) * time.Millisecond) //nolint:gosec // the wait is bounded
	defer over.Stop()
	for {
		news, serving := w.next()
		if !serving {
			return nil, s.NotLeader()
		}
		var list *wire.WatchWorkersResponse
		s.config.Node.View(func(m *fsm.Machine) {
			state := fsm.StateOf[*worker.State](m)
			if r.Msg.GetIncremental() {
				list = state.Changes(time.Now().UnixMilli(), r.Msg.GetKnown())
			} else {
				list = state.List(time.Now().UnixMilli(), r.Msg.GetKnown())
			}
		})
		if list.GetRevision() != r.Msg.GetKnown() {
			return connect.NewResponse(list), nil
		}
		select {
		case <-news:
		case <-over.C:
			if r.Msg.GetIncremental() {
				list.NowUnixMs = time.Now().UnixMilli()
			}
			return connect.NewResponse(list), nil
		case <-ctx.Done():
			return nil, s.failed(ctx.Err())
		}
	}
}
