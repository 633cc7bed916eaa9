package streams

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Skip drops up to limit of the messages that wait for a function and are not calls yet, and returns their number.
func (s *Service) Skip(ctx context.Context, storedName string, limit uint64) (uint64, error) {
	var hasBacklog bool
	s.config.Node.View(func(m *fsm.Machine) { hasBacklog = fsm.StateOf[*stream.State](m).HasBacklog(storedName) })
	if !hasBacklog || limit == 0 {
		return 0, nil
	}
	results, err := s.propose(ctx, &wire.StreamCommand{
		Version:  stream.Version2,
		Function: storedName,
		Command:  &wire.StreamCommand_Skip{Skip: limit},
	})
	if err != nil {
		return 0, err
	}
	return results[0].Count, nil
}
