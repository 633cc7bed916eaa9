package rpc

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// storedName returns the name under which a new call of a function is stored. workload is what the sender's table says
// about the function; if it is empty, this node's table decides.
func (s *Server) storedName(ctx context.Context, function, workload string) (string, error) {
	if workload == "" {
		e, ok := s.config.Table.Get(function)
		if !ok {
			return function, nil
		}
		workload = e.Record.GetWorkload()
	}
	if workload != "" && !s.config.Names.HasHome() {
		// A node that is about to lead may not have applied the record of the home namespace yet.
		err := s.config.Node.ReadBarrier(ctx)
		if err != nil {
			return "", err
		}
		s.config.Node.View(s.config.Names.Load)
	}
	return s.config.Names.Stored(function, workload), nil
}

// parseName returns the stored name of the calls that an operator or an edge refers to.
func (s *Server) parseName(function string) (stored string) {
	s.config.Node.View(func(m *fsm.Machine) { stored = s.config.Names.Parse(m, function) })
	return stored
}

// PublicName returns the name by which operators know the calls of a stored name.
func (l leader) PublicName(stored string) string { return l.config.Names.Public(stored) }
