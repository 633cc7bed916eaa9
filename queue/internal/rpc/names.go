package rpc

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// storageNameForNewCall returns the name under which a new call of a function is stored. That name can
// include the namespace, so that stored calls stay with their workload when the function's public name
// changes. workload is "name.namespace" according to the sender; if it is empty, this node's function table
// is used.
func (s *Server) storageNameForNewCall(ctx context.Context, function, workload string) (string, error) {
	if workload == "" {
		e, ok := s.config.Table.Get(function)
		if !ok {
			return function, nil
		}
		workload = e.Record.GetWorkload()
	}
	if workload != "" && !s.config.Names.HasHomeNamespace() {
		// Storage names depend on which namespace is SlimFaas's own (the home namespace). A node that is
		// about to become leader may not have applied the Raft entry that records it yet.
		err := s.config.Node.ReadBarrier(ctx)
		if err != nil {
			return "", err
		}
		s.config.Node.View(s.config.Names.LoadHomeNamespace)
	}
	return s.config.Names.StoredName(function, workload), nil
}

// resolveStorageName returns the storage name for a function name that an operator or an edge has given.
func (s *Server) resolveStorageName(function string) (storageName string) {
	s.config.Node.View(func(m *fsm.Machine) { storageName = s.config.Names.StoredNameFromPublic(m, function) })
	return storageName
}

// PublicName converts a storage name to the function name that operators see.
func (l leaderAPI) PublicName(storageName string) string {
	return l.config.Names.PublicName(storageName)
}
