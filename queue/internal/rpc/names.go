package rpc

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// storedNameForNewCall returns the name under which a new call of a function is stored. That name can include
// the namespace, so that stored calls stay with their workload (such as a Kubernetes Deployment) when the
// function's public name, the one in URLs, changes. workload is "name.namespace" according to the sender; if
// it is empty, this node's function table is used.
func (s *Server) storedNameForNewCall(ctx context.Context, function, workload string) (string, error) {
	if workload == "" {
		e, ok := s.config.Table.Get(function)
		if !ok {
			return function, nil
		}
		workload = e.Record.GetWorkload()
	}
	if workload != "" && !s.config.Names.HasHomeNamespace() {
		// Stored names are relative to the home namespace, whose workloads are stored without a namespace
		// suffix. A node that is about to become the leader may not have applied the Raft entry that records
		// it yet.
		err := s.config.Node.ReadBarrier(ctx)
		if err != nil {
			return "", err
		}
		s.config.Node.View(s.config.Names.LoadHomeNamespace)
	}
	return s.config.Names.StoredName(function, workload), nil
}

// resolveStoredName returns the name under which a function's calls are stored, given the name that an
// operator or an edge uses.
func (s *Server) resolveStoredName(function string) (storedName string) {
	s.config.Node.View(func(m *fsm.Machine) { storedName = s.config.Names.StoredNameFromPublic(m, function) })
	return storedName
}

// PublicName converts the name under which a function's calls are stored to the name that operators see.
// It implements part of httpapi.Queue.
func (l leaderAPI) PublicName(storedName string) string {
	return l.config.Names.PublicName(storedName)
}
