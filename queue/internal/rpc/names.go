package rpc

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// storedName returns the name under which a new call of a function is stored. workload is the function's
// workload in the sender's table; if it is empty, this node's table is used.
func (s *Server) storedName(ctx context.Context, function, workload string) (string, error) {
	if workload == "" {
		e, ok := s.config.Table.Get(function)
		if !ok {
			return function, nil
		}
		workload = e.Record.GetWorkload()
	}
	if workload != "" && !s.config.Names.HasHome() {
		// A node that is about to become leader may not have applied the record of the home namespace yet.
		err := s.config.Node.ReadBarrier(ctx)
		if err != nil {
			return "", err
		}
		s.config.Node.View(s.config.Names.Load)
	}
	return s.config.Names.Stored(function, workload), nil
}

// resolveStoredName returns the stored name for a function name that an operator or an edge has given.
func (s *Server) resolveStoredName(function string) (stored string) {
	s.config.Node.View(func(m *fsm.Machine) { stored = s.config.Names.Parse(m, function) })
	return stored
}

// PublicName converts a stored name to the function name that operators see.
func (l leaderAPI) PublicName(stored string) string { return l.config.Names.Public(stored) }
