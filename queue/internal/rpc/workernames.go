package rpc

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// minNameScanInterval is the shortest time between two scans of all worker names, so that registrations share
// a scan.
const minNameScanInterval = time.Second

// workerNameTracker is the leader's unreplicated state about the function names that workers have registered. A name is
// departed (or unused) when its last worker has left, and claimed when a workload, such as a Kubernetes Deployment,
// takes it.
type workerNameTracker struct {
	claimAdded notify.Signal // signaled when claimedNames grows

	mu           sync.Mutex
	claimedNames map[string]bool // names claimed since the last check; nil unless this node is the leader
	// ownersOverQuota holds the owners of names (API key holders or namespaces, see workerfsm.QuotaOwner)
	// that have more than Config.MaxUnusedWorkerNames departed names. That happens because a name cannot be
	// deleted while it has stored calls.
	ownersOverQuota map[string]bool
}

// recordClaim notes that a workload has the name. isHeld is set if it has to wait for workers of another namespace,
// and the claim is then recorded as false.
func (n *workerNameTracker) recordClaim(name string, isHeld bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.claimedNames != nil {
		n.claimedNames[name] = n.claimedNames[name] || !isHeld
		n.claimAdded.Send()
	}
}

// swapClaims replaces the recorded claims with next and returns the previous ones. If next is nil, claims are
// no longer recorded.
func (n *workerNameTracker) swapClaims(next map[string]bool) map[string]bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	claims := n.claimedNames
	n.claimedNames = next
	return claims
}

func (n *workerNameTracker) setOwnersOverQuota(owners map[string]bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ownersOverQuota = owners
}

func (n *workerNameTracker) isOverDepartedNameQuota(owner string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ownersOverQuota[owner]
}

// OnFunctionChanged records that a workload has claimed a name, which workers may then no longer use. It must
// be called for each change to the function table, and never blocks.
func (s *Server) OnFunctionChanged(e *functiontable.Entry) {
	if !e.Record.GetDeleted() && e.Record.GetKind() != wire.KindWorker {
		// Also claim the name under which the workload's calls are stored, which may include its namespace.
		storedName := s.config.Names.StoredName(e.Record.GetName(), e.Record.GetWorkload())
		for _, name := range []string{e.Record.GetName(), storedName} {
			s.workerNames.recordClaim(name, s.config.Names.IsHeldAgainst(name, e.Record))
		}
	}
}

// deleteClaimedNames deletes a worker name and unregisters its workers as soon as a workload takes the name,
// until ctx is canceled. Otherwise the workers would get the workload's stored calls once the workload is
// removed. A workload of another namespace waits until nothing is stored under the name.
func (s *Server) deleteClaimedNames(ctx context.Context) {
	s.workerNames.swapClaims(map[string]bool{})
	defer s.workerNames.swapClaims(nil)
	// Calls are stored under names that include the namespace, except in one namespace, called the home
	// namespace. Load it from the replicated state before OnFunctionChanged computes such names.
	s.config.Node.View(s.config.Names.LoadHomeNamespace)
	for _, e := range s.config.Table.All() {
		s.OnFunctionChanged(e)
	}
	var held map[string]bool
	for {
		var recheck <-chan time.Time
		if len(held) > 0 {
			recheck = time.After(minNameScanInterval)
		}
		select {
		case <-recheck:
		case <-s.workerNames.claimAdded:
		case <-ctx.Done():
			return
		}
		claims := s.workerNames.swapClaims(map[string]bool{})
		var deleteCommand *wire.WorkerCommand
		s.config.Node.View(func(m *fsm.Machine) {
			held = s.postponeHeldClaims(m, claims, held)
			deleteCommand = fsm.StateOf[*workerfsm.State](m).DeleteNamesCommand(claims)
		})
		if deleteCommand == nil {
			continue
		}
		_, err := s.proposeWorkerCommands(ctx, deleteCommand)
		if err != nil {
			s.config.Log.Debug("releasing worker names failed; retrying", "err", err)
			// Before retrying, pause for about as long as it takes to find a new queue leader.
			notify.Sleep(ctx, maxWatchReconnectDelay)
		} else {
			s.config.Log.Info("worker names taken over by workloads", "names", deleteCommand.GetForget())
		}
		for _, name := range deleteCommand.GetForget() {
			s.workerNames.recordClaim(name, false) // check again: a worker may have joined in between
		}
	}
}

// postponeHeldClaims leaves in claims the names to delete now, and returns those that stay with their workers until
// nothing is stored. heldBefore is its previous result.
func (s *Server) postponeHeldClaims(m *fsm.Machine, claims, heldBefore map[string]bool) (held map[string]bool) {
	for name := range heldBefore {
		if !claims[name] {
			claims[name] = false
		}
	}
	held = map[string]bool{}
	for name, wasTaken := range claims {
		workload, isWaiting := s.config.Names.WaitingWorkload(name)
		switch {
		case isWaiting && workerfsm.IsInUse(m, name):
			held[name] = true
			delete(claims, name)
			if !heldBefore[name] {
				s.config.Log.Warn("worker name not passed to a workload of another namespace", "name", name,
					"fn", workload.Record.GetName(), "reason", s.config.Names.HoldReason(workload.Record))
			}
		case isWaiting, wasTaken:
			claims[name] = true
		default: // the workload was removed while it waited
			delete(claims, name)
		}
	}
	return held
}

// deleteExpiredNames deletes departed names that have expired or exceed Config.MaxUnusedWorkerNames, until ctx is
// canceled.
func (s *Server) deleteExpiredNames(ctx context.Context) {
	defer s.workerNames.setOwnersOverQuota(nil)
	for ctx.Err() == nil {
		// changed is closed when the registered workers next change.
		changed, _ := s.workerWatchState.nextChange()
		var toDelete []string
		var ownersOverQuota map[string]bool
		var rescan <-chan time.Time
		s.config.Node.View(func(m *fsm.Machine) {
			if !fsm.StateOf[*workerfsm.State](m).IsEmpty() {
				rescan = time.After(nameExpiryInterval)
			}
			toDelete = workerfsm.ExpiredNames(m, time.Now().UnixMilli())
			var toEvict []string
			toEvict, ownersOverQuota = workerfsm.NamesToEvict(m, s.config.MaxUnusedWorkerNames)
			toDelete = append(toDelete, toEvict...)
		})
		s.workerNames.setOwnersOverQuota(ownersOverQuota)
		err := leaderAPI{s}.DeleteWorkerNames(ctx, toDelete)
		if err != nil {
			s.config.Log.Debug("deleting departed worker names failed; retrying", "err", err)
		}
		notify.Sleep(ctx, minNameScanInterval)
		select {
		case <-changed:
		case <-rescan:
		case <-ctx.Done():
		}
	}
}

// DeleteWorkerNames deletes departed names, or reserves those that are in use. A name that has gained a worker in the
// meantime stays.
func (l leaderAPI) DeleteWorkerNames(ctx context.Context, names []string) error {
	for chunk := range slices.Chunk(names, wire.MaxWorkerChanges) {
		var commands []*wire.WorkerCommand
		l.config.Node.View(func(m *fsm.Machine) { commands = workerfsm.RemoveNamesCommands(m, chunk) })
		_, err := l.proposeWorkerCommands(ctx, commands...)
		for _, name := range chunk {
			if e, ok := l.config.Names.Lookup(name); ok {
				l.OnFunctionChanged(e) // a workload may have taken the name just before it was reserved
			}
			if e, ok := l.config.Names.WaitingWorkload(name); ok {
				l.OnFunctionChanged(e)
			}
		}
		if err != nil {
			return l.toRPCError(err)
		}
	}
	return nil
}

// isClosedTo reports whether what is stored under a name must be kept from a worker, should the name belong to another
// namespace or to a removed workload. Namespaces that trust each other may take over all but unprocessed calls.
func (p *workerPlan) isClosedTo(m *fsm.Machine, f *wire.WorkerFunction) bool {
	if !workerfsm.IsInUse(m, f.GetName()) {
		return false
	}
	owner, isWorkerName := fsm.StateOf[*workerfsm.State](m).NamespaceOf(f.GetName())
	if !isWorkerName {
		owner = p.recordedNamespace(p.server.config.Names.NamespaceOf(m, f.GetName()))
	}
	return workerfsm.HasStoredCalls(m, f.GetName()) || (owner != f.GetNamespace() && !p.server.namespacesTrustEachOther())
}

// recordedNamespace returns a namespace as a worker's function records it: empty if SlimFaas runs in it.
func (p *workerPlan) recordedNamespace(namespace string) string {
	if p.homeNamespace == "" || namespace == p.homeNamespace {
		return ""
	}
	return namespace
}

func (s *Server) namespacesTrustEachOther() bool {
	return slices.ContainsFunc(s.config.Table.All(), func(e *functiontable.Entry) bool {
		return e.Record.GetTrustsOtherNamespaces()
	})
}
