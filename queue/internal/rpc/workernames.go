package rpc

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// minNameScanInterval is the shortest time between two scans of all worker names, so that registrations share
// a scan.
const minNameScanInterval = time.Second

// workerNames is the leader's unreplicated state about the function names of workers. A name is departed when
// its last worker has left, and claimed when a workload takes it.
type workerNames struct {
	claimed notify.Signal // signaled when claims grows

	mu     sync.Mutex
	claims map[string]bool // names claimed since the last check; nil unless this node is the leader
	full   map[string]bool // holders whose departed names exceed the cap and cannot be evicted
}

// recordClaim notes that a workload has the name.
func (n *workerNames) recordClaim(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.claims != nil {
		n.claims[name] = true
		n.claimed.Send()
	}
}

// swapClaims replaces the recorded claims and returns the previous ones.
func (n *workerNames) swapClaims(next map[string]bool) map[string]bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	claims := n.claims
	n.claims = next
	return claims
}

func (n *workerNames) setFull(holders map[string]bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.full = holders
}

func (n *workerNames) isFull(holder string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.full[holder]
}

// OnFunctionChanged must be called for each change to the function table. It never blocks.
func (s *Server) OnFunctionChanged(e *table.Entry) {
	if !e.Record.GetDeleted() && e.Record.GetKind() != wire.KindWorker {
		s.names.recordClaim(e.Record.GetName())
		s.names.recordClaim(s.config.Names.Stored(e.Record.GetName(), e.Record.GetWorkload()))
	}
}

// releaseClaimedNames unregisters workers as soon as a workload takes their name, until ctx is canceled.
// Otherwise the workers would get the workload's stored calls once it is removed.
func (s *Server) releaseClaimedNames(ctx context.Context) {
	s.names.swapClaims(map[string]bool{})
	defer s.names.swapClaims(nil)
	s.config.Node.View(s.config.Names.Load)
	for _, e := range s.config.Table.All() {
		s.OnFunctionChanged(e)
	}
	for {
		select {
		case <-s.names.claimed:
		case <-ctx.Done():
			return
		}
		claims := s.names.swapClaims(map[string]bool{})
		var release *wire.WorkerCommand
		s.config.Node.View(func(m *fsm.Machine) { release = fsm.StateOf[*workerfsm.State](m).ReleaseNamesCommand(claims) })
		if release == nil {
			continue
		}
		_, err := s.proposeWorkers(ctx, release)
		if err != nil {
			s.config.Log.Debug("releasing worker names failed; retrying", "err", err)
			notify.Pause(ctx, maxWatchGap)
		} else {
			s.config.Log.Info("worker names taken over by workloads", "names", release.GetForget())
		}
		for _, name := range release.GetForget() {
			s.names.recordClaim(name) // check again: a worker may have joined in between
		}
	}
}

// expireWorkerNames deletes departed names that have expired or exceed the cap, until ctx is canceled.
func (s *Server) expireWorkerNames(ctx context.Context) {
	defer s.names.setFull(nil)
	for ctx.Err() == nil {
		changed, _ := s.workerWatchers.nextChange()
		var forget []string
		var full map[string]bool
		var rescan <-chan time.Time
		s.config.Node.View(func(m *fsm.Machine) {
			if !fsm.StateOf[*workerfsm.State](m).IsEmpty() {
				rescan = time.After(nameExpiryInterval)
			}
			forget = workerfsm.ExpiredNames(m, time.Now().UnixMilli())
			var evict []string
			evict, full = workerfsm.Evictions(m, s.config.MaxDepartedNames)
			forget = append(forget, evict...)
		})
		s.names.setFull(full)
		err := leaderAPI{s}.ForgetWorkerNames(ctx, forget)
		if err != nil {
			s.config.Log.Debug("deleting departed worker names failed; retrying", "err", err)
		}
		notify.Pause(ctx, minNameScanInterval)
		select {
		case <-changed:
		case <-rescan:
		case <-ctx.Done():
		}
	}
}

// ForgetWorkerNames deletes departed names. A name that has gained a worker in the meantime stays.
func (l leaderAPI) ForgetWorkerNames(ctx context.Context, names []string) error {
	for chunk := range slices.Chunk(names, wire.MaxWorkerChanges) {
		_, err := l.proposeWorkers(ctx, &wire.WorkerCommand{Forget: chunk})
		if err != nil {
			return l.toRPCError(err)
		}
	}
	return nil
}
