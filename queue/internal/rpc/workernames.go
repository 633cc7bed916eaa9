package rpc

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// tidyGap is the shortest time between two scans of all names of workers. Registrations share a scan.
const tidyGap = time.Second

// workerNames is what the leader knows about the names of workers, beside the replicated state.
type workerNames struct {
	claimed notify.Signal // claims has a new name

	mu     sync.Mutex
	claims map[string]bool // names that workloads have had since the last check; nil while this node does not lead
	full   map[string]bool // holders whose departed names exceed the cap and cannot be evicted
}

// claim notes that a workload has a name.
func (n *workerNames) claim(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.claims != nil {
		n.claims[name] = true
		n.claimed.Send()
	}
}

// swapClaims replaces the noted names and returns the previous ones.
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

// FunctionChanged follows the function table, and never blocks. The table must be set up to call it.
func (s *Server) FunctionChanged(e *table.Entry) {
	if !e.Record.GetDeleted() && e.Record.GetKind() != wire.KindWorker {
		s.names.claim(e.Record.GetName())
		s.names.claim(s.config.Names.Stored(e.Record.GetName(), e.Record.GetWorkload()))
	}
}

// releaseClaimedNames takes a name away from workers as soon as a workload has it, until ctx ends. Otherwise the
// workers would get the workload's stored calls when it is removed.
func (s *Server) releaseClaimedNames(ctx context.Context) {
	s.names.swapClaims(map[string]bool{})
	defer s.names.swapClaims(nil)
	s.config.Node.View(s.config.Names.Load)
	for _, e := range s.config.Table.All() {
		s.FunctionChanged(e)
	}
	for {
		select {
		case <-s.names.claimed:
		case <-ctx.Done():
			return
		}
		claims := s.names.swapClaims(map[string]bool{})
		var release *wire.WorkerCommand
		s.config.Node.View(func(m *fsm.Machine) { release = fsm.StateOf[*worker.State](m).Release(claims) })
		if release == nil {
			continue
		}
		_, err := s.proposeWorkers(ctx, release)
		if err != nil {
			s.config.Log.Debug("taking names from workers failed, trying again", "err", err)
			notify.Pause(ctx, watchGap)
		} else {
			s.config.Log.Info("workloads have taken the names of workers", "names", release.GetForget())
		}
		for _, name := range release.GetForget() {
			s.names.claim(name) // check again: a worker may have joined in between
		}
	}
}

// tidyNames forgets departed names that have expired or exceed a cap, until ctx ends.
func (s *Server) tidyNames(ctx context.Context) {
	defer s.names.setFull(nil)
	for ctx.Err() == nil {
		news, _ := s.watchers.next()
		var forget []string
		var full map[string]bool
		var later <-chan time.Time
		s.config.Node.View(func(m *fsm.Machine) {
			if !fsm.StateOf[*worker.State](m).Empty() {
				later = time.After(tidyEvery)
			}
			forget = worker.Expired(m, time.Now().UnixMilli())
			var evict []string
			evict, full = worker.Evictions(m, s.config.MaxDepartedNames)
			forget = append(forget, evict...)
		})
		s.names.setFull(full)
		err := leader{s}.ForgetWorkerNames(ctx, forget)
		if err != nil {
			s.config.Log.Debug("forgetting names of workers failed, trying again", "err", err)
		}
		notify.Pause(ctx, tidyGap)
		select {
		case <-news:
		case <-later:
		case <-ctx.Done():
		}
	}
}

// ForgetWorkerNames removes departed names. A name that has got a worker in the meantime stays.
func (l leader) ForgetWorkerNames(ctx context.Context, names []string) error {
	for chunk := range slices.Chunk(names, wire.MaxWorkerChanges) {
		_, err := l.proposeWorkers(ctx, &wire.WorkerCommand{Forget: chunk})
		if err != nil {
			return l.failed(err)
		}
	}
	return nil
}
