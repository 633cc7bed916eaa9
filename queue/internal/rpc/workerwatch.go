package rpc

import (
	"context"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxWatchReconnectDelay is the longest expected pause between two WatchWorkers calls of a live scaler, including
	// the time to find a new queue leader.
	maxWatchReconnectDelay = time.Second
	// nameExpiryInterval is how often the leader scans for expired worker names, while there are any.
	nameExpiryInterval = 5 * time.Second
)

// workerWatchState is the state shared by the WatchWorkers long polls of scalers and by the leader's loops
// that clean up workers. It wakes both when it or the worker registry changes. The zero value is ready to
// use.
//
// A worker name is the name of a function that workers serve. It outlives its last worker until it expires.
type workerWatchState struct {
	mu            sync.Mutex
	activeWatches int
	// reconnectGraceStart is when a watch last returned without being canceled. Its scaler is expected to
	// poll again, and counts as watching for another maxWatchReconnectDelay.
	reconnectGraceStart time.Time
	slimfaasNamespace   string        // the namespace of SlimFaas, as reported by scalers
	changed             chan struct{} // closed on the next change; nil if there is no waiter
	isLeader            bool
	isStopping          bool
}

// updateAndNotify calls f with the lock held, and then wakes all waiters.
func (w *workerWatchState) updateAndNotify(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	if w.changed != nil {
		close(w.changed)
		w.changed = nil
	}
}

// nextChange returns a channel that is closed on the next change, and whether this node still serves watches.
func (w *workerWatchState) nextChange() (changed <-chan struct{}, isServing bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.changed == nil {
		w.changed = make(chan struct{})
	}
	return w.changed, w.isLeader && !w.isStopping
}

// awaitWatcher reports whether a scaler is watching, after waiting up to maxWatchReconnectDelay for one. It
// also returns the namespace of SlimFaas, as last reported by a scaler.
func (w *workerWatchState) awaitWatcher(ctx context.Context) (namespace string, isWatching bool) {
	ctx, cancel := context.WithTimeout(ctx, maxWatchReconnectDelay)
	defer cancel()
	for {
		changed, _ := w.nextChange()
		w.mu.Lock()
		namespace = w.slimfaasNamespace
		isWatching = w.activeWatches > 0 || time.Since(w.reconnectGraceStart) < maxWatchReconnectDelay
		w.mu.Unlock()
		if isWatching {
			return namespace, true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return namespace, false
		}
	}
}

// NotifyWorkerChanges wakes the watches and the leader's loops if changes affect workers or sessions.
// Sessions matter because a worker is orphaned when its edge's session ends. Register it with the node's
// OnChange.
func (s *Server) NotifyWorkerChanges(_ uint64, changes []fsm.Change) {
	for i := range changes {
		c := &changes[i]
		// TopicKind marks a change in a kind. The worker registry is one of them.
		if c.Topic == fsm.TopicSession || (c.Topic == fsm.TopicKind && c.KindChange.Kind == workerfsm.Kind.Number) {
			s.workerWatchState.updateAndNotify(func() {})
			return
		}
	}
}

// BeginEndingWorkerWatches makes current and future WatchWorkers calls fail, without waiting for them to
// return. It is called when the node shuts down.
func (s *Server) BeginEndingWorkerWatches() {
	s.workerWatchState.updateAndNotify(func() { s.workerWatchState.isStopping = true })
}

// ManageWorkersAsLeader unregisters orphaned workers, those whose edge's session has ended. It also deletes a worker
// name when it expires, or when a workload claims it by appearing as a function of the same name. It must run while
// this node is the leader, and returns when ctx is canceled.
func (s *Server) ManageWorkersAsLeader(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	w := &s.workerWatchState
	w.updateAndNotify(func() { w.isLeader = true })
	defer w.updateAndNotify(func() { w.isLeader = false })
	tasks.Go(func() { s.deleteClaimedNames(ctx) })
	tasks.Go(func() { s.deleteExpiredNames(ctx) })
	for ctx.Err() == nil {
		changed, _ := w.nextChange()
		var removeOrphans *wire.WorkerCommand
		s.config.Node.View(func(m *fsm.Machine) { removeOrphans = workerfsm.RemoveOrphansCommand(m) })
		if removeOrphans != nil {
			if _, err := s.proposeWorkerCommands(ctx, removeOrphans); err != nil {
				s.config.Log.Debug("removing orphaned workers failed; retrying", "err", err)
				notify.Sleep(ctx, maxWatchReconnectDelay)
			}
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// WatchWorkers is a long poll that returns the list of registered workers to a scaler. It returns when the
// list's revision differs from the one in the request, or when the requested wait has elapsed.
func (s *Server) WatchWorkers(
	ctx context.Context, r *connect.Request[wire.WatchWorkersRequest],
) (*connect.Response[wire.WatchWorkersResponse], error) {
	// Read nothing: this only confirms the leadership.
	if err := (leaderAPI{s}).ReadState(ctx, func(*fsm.Machine) {}); err != nil {
		return nil, err
	}
	w := &s.workerWatchState
	w.updateAndNotify(func() { w.activeWatches, w.slimfaasNamespace = w.activeWatches+1, r.Msg.GetNamespace() })
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.activeWatches--
		if ctx.Err() == nil { // a scaler that has disconnected will not poll again
			w.reconnectGraceStart = time.Now()
		}
	}()
	waitMs := min(r.Msg.GetWaitMs(), uint64(maxLongPollDuration.Milliseconds()))
	timeout := time.NewTimer(time.Duration(waitMs) * time.Millisecond)
	defer timeout.Stop()
	for {
		changed, isServing := w.nextChange()
		if !isServing {
			return nil, s.NotLeader()
		}
		var list *wire.WatchWorkersResponse
		s.config.Node.View(func(m *fsm.Machine) {
			state := fsm.StateOf[*workerfsm.State](m)
			if r.Msg.GetIncremental() {
				list = state.ChangesSince(time.Now().UnixMilli(), r.Msg.GetKnown())
			} else {
				list = state.List(time.Now().UnixMilli(), r.Msg.GetKnown())
			}
		})
		if list.GetRevision() != r.Msg.GetKnown() {
			return connect.NewResponse(list), nil
		}
		select {
		case <-changed:
		case <-timeout.C:
			if r.Msg.GetIncremental() {
				list.NowUnixMs = time.Now().UnixMilli()
			}
			return connect.NewResponse(list), nil
		case <-ctx.Done():
			return nil, s.toRPCError(ctx.Err())
		}
	}
}
