// Package namespaces lists and erases what the queue stores for a Kubernetes namespace. It runs on the queue's leader.
//
// A preview is recorded as an override (override.Preview), which every release keeps without acting on it. The leading
// scaler says when its Namespace is gone. The record is deleted last, so whoever leads next continues the erasure.
//
// Nothing is erased while the namespace has a function or a job, or may have one because it is not watched. Neither is
// anything of SlimFaas's own namespace, or anything that namespaces share.
package namespaces

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// maxLeftovers limits the result of Leftovers.
const maxLeftovers = 1000

// Reasons why a namespace is not erased.
var (
	ErrNotFound  = errors.New("nothing is stored for the namespace")
	ErrInUse     = errors.New("the namespace has a function or a job")
	ErrUnwatched = errors.New("the scaler does not watch the namespace")
	ErrOwn       = errors.New("SlimFaas runs in the namespace")
	ErrNoTable   = errors.New("the queue's leader does not know the functions yet")
)

// Node is the part of the Raft node that the Service uses. See rpc.Node for details.
type Node interface {
	Propose(ctx context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error)
	ReadBarrier(ctx context.Context) error
	View(read func(*fsm.Machine))
}

// Service lists and erases namespaces. The caller must arrange for OnApplied to be called.
type Service struct {
	node  Node
	table *functiontable.Table
	names *naming.Resolver
	log   *slog.Logger

	// keyScopes holds the UIDs of the recorded previews, by namespace. It is nil if it must be read again.
	keyScopes atomic.Pointer[map[string]string]

	// mu is held while a batch is planned and proposed, so that none follows the deletion of its preview's record.
	mu sync.Mutex
	// unpublishedSince holds when each deleted preview was first found without a function or job.
	unpublishedSince map[override.Preview]time.Time
}

// New returns a Service.
func New(node Node, functions *functiontable.Table, names *naming.Resolver, log *slog.Logger) *Service {
	return &Service{
		node:             node,
		table:            functions,
		names:            names,
		log:              log,
		unpublishedSince: map[override.Preview]time.Time{},
	}
}

func (s *Service) read(read func(*view)) {
	records := s.table.All()
	s.node.View(func(m *fsm.Machine) { read(newView(m, s.names, records, time.Now().UnixMilli())) })
}

// List returns the namespaces that have a function, a job or anything stored, sorted by name.
func (s *Service) List(ctx context.Context) (list []statusview.Namespace, err error) {
	if err := s.node.ReadBarrier(ctx); err != nil {
		return nil, err
	}
	if !s.table.Synced() {
		return nil, ErrNoTable
	}
	s.read(func(v *view) { list = v.list(math.MaxInt) })
	return list, nil
}

// Leftovers returns the names of the namespaces that have something stored, but no function or job, and that only an
// operator will erase.
func (s *Service) Leftovers() (names []string) {
	if !s.table.Synced() {
		return nil
	}
	s.read(func(v *view) {
		for _, n := range v.list(1) {
			isKept := n.IsInUse() || n.Name == v.installNamespace() || s.names.IsUnwatchedNamespace(n.Name)
			if !isKept && !n.IsPreview && len(names) < maxLeftovers {
				names = append(names, n.Name)
			}
		}
	})
	return names
}

// Remove erases a namespace on an operator's request, and returns what it had stored.
func (s *Service) Remove(ctx context.Context, namespace string) (statusview.Namespace, error) {
	list, err := s.List(ctx)
	if err != nil {
		return statusview.Namespace{}, err
	}
	i := slices.IndexFunc(list, func(n statusview.Namespace) bool { return n.Name == namespace })
	if i < 0 {
		return statusview.Namespace{}, ErrNotFound
	}
	if list[i].IsInUse() {
		return list[i], ErrInUse
	}
	for isDone := false; !isDone && err == nil; {
		s.mu.Lock()
		isDone, err = s.eraseBatch(ctx, namespace)
		s.mu.Unlock()
	}
	if err == nil {
		s.log.Info("namespace erased by an operator", "namespace", namespace)
	}
	return list[i], err
}

// eraseBatch commits the next batch of an erasure, or reports that nothing is left. The caller holds mu.
func (s *Service) eraseBatch(ctx context.Context, namespace string) (isDone bool, err error) {
	var commands []raftcmd.Command
	s.read(func(v *view) {
		if err = s.checkErasable(v, namespace); err == nil {
			commands, err = v.planErasure(namespace)
		}
	})
	if err != nil || len(commands) == 0 {
		return err == nil, err
	}
	results, _, err := s.node.Propose(ctx, commands)
	if err != nil {
		return false, err
	}
	if !slices.ContainsFunc(results, func(r fsm.Result) bool { return r.Code == fsm.OK && !r.IsDuplicate }) {
		return false, fmt.Errorf("erasing namespace %s: %s", namespace, results[0].Detail)
	}
	return false, nil
}

func (s *Service) checkErasable(v *view, namespace string) error {
	switch {
	case namespace == "", namespace == v.installNamespace():
		return ErrOwn
	case !s.table.Synced():
		return ErrNoTable
	case s.names.IsUnwatchedNamespace(namespace):
		return ErrUnwatched
	case v.hasWorkloadOrJob(namespace):
		return ErrInUse
	}
	return nil
}
