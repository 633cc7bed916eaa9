package hosts

import (
	"context"
	"hash/fnv"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// minPlanInterval lets a burst of changes share one pass over all hosts.
	minPlanInterval = 100 * time.Millisecond
	// maxCommandsPerProposal keeps a log entry within its size limit.
	maxCommandsPerProposal = 500
)

// Node is the part of the Raft node that a Service uses.
type Node interface {
	Propose(ctx context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error)
	ReadBarrier(ctx context.Context) error
	View(read func(*fsm.Machine))
}

// Service keeps the stored reservations in line with the function table.
type Service struct {
	node      Node
	table     *functiontable.Table
	log       *slog.Logger
	needsPlan notify.Signal

	mu        sync.Mutex
	functions map[string]declaration
}

// New returns a Service that follows functions, which must still be empty.
func New(node Node, functions *functiontable.Table, log *slog.Logger) *Service {
	s := &Service{
		node:      node,
		table:     functions,
		log:       log,
		needsPlan: notify.NewSignal(),
		functions: map[string]declaration{},
	}
	functions.OnChange(s.onFunctionChanged)
	return s
}

func (s *Service) onFunctionChanged(e *functiontable.Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := e.Record.GetName()
	previous := s.functions[name]
	if e.Record.GetDeleted() || e.Record.GetKind() == wire.KindWorker { // workers have no hosts
		delete(s.functions, name)
	} else {
		s.functions[name] = declarationOf(e)
	}
	if !previous.equal(s.functions[name]) {
		s.needsPlan.Send()
	}
}

// RunAsLeader stores the changes of hosts until ctx is done. A host is stored while its function still exists, because
// the function may vanish while SlimFaas is down.
func (s *Service) RunAsLeader(ctx context.Context) {
	if s.table.WaitSynced(ctx) != nil {
		return
	}
	for ctx.Err() == nil {
		if err := s.reconcile(ctx); err != nil {
			s.log.Debug("storing host names failed; retrying", "err", err)
			s.needsPlan.Send()
		}
		notify.Sleep(ctx, minPlanInterval)
		select {
		case <-s.needsPlan:
		case <-ctx.Done():
		}
	}
}

func (s *Service) reconcile(ctx context.Context) error {
	if err := s.node.ReadBarrier(ctx); err != nil {
		return err
	}
	var stored []Reservation
	s.node.View(func(m *fsm.Machine) { stored = List(m) })
	s.mu.Lock()
	functions := maps.Clone(s.functions)
	s.mu.Unlock()
	for commands := range slices.Chunk(plan(stored, functions), maxCommandsPerProposal) {
		if _, _, err := s.node.Propose(ctx, commands); err != nil {
			return err
		}
	}
	return nil
}

// Release deletes a reservation. If its function has returned meanwhile, the host is stored again.
func (s *Service) Release(ctx context.Context, r Reservation) error {
	defer s.needsPlan.Send()
	_, _, err := s.node.Propose(ctx, []raftcmd.Command{r.deleteCommand()})
	return err
}

// IsChange reports whether c changes a reservation.
func IsChange(c *fsm.Change) bool {
	return c.Topic == fsm.TopicOverride && strings.HasPrefix(c.Override.Function, fsm.HostOverridePrefix)
}

// ListForWatch returns the reserved hosts that a request asks for, unless their revision is the known one. It includes
// the claimed hosts, so that nobody needs to hear from the queue when a function vanishes.
func ListForWatch(m *fsm.Machine, request *wire.WatchHostsRequest) *wire.WatchHostsResponse {
	response := &wire.WatchHostsResponse{AppliedIndex: m.AppliedIndex(), Owners: map[string]string{}}
	hash := fnv.New64a()
	for _, r := range List(m) {
		switch {
		case !request.GetOutsidePreviews():
			response.Hosts = append(response.Hosts, r.Host)
			_, _ = hash.Write([]byte(r.Host + " ")) // a hash never fails
		case !strings.HasPrefix(r.source, previewSourcePrefix):
			response.Owners[r.Host] = r.Function
			_, _ = hash.Write([]byte(r.Host + " " + r.Function + " "))
		}
	}
	response.Revision = hash.Sum64()
	if response.GetRevision() == request.GetKnown() {
		response.Hosts = nil
		response.Owners = nil
	}
	return response
}
