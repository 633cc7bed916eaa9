package streams

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Skip drops up to limit of those messages of a backlog that are still not calls, and returns their number.
//
// While a node lacks stream.Version7, only a count bounds the command. It then drops a newer message for each one that
// becomes a call before the command is applied.
func (s *Service) Skip(ctx context.Context, backlog stream.Backlog, limit uint64) (uint64, error) {
	command := &wire.StreamCommand{Version: stream.Version2, Function: backlog.Function}
	if s.config.Node.KindVersion(stream.Kind.Name) >= stream.Version7 {
		command.Version = stream.Version7
	}
	var count uint64
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*stream.State](m); command.GetVersion() == stream.Version7 {
			command.SkipEnds, count = state.SkipEnds(backlog)
		} else {
			count = state.SkippableOf(backlog)
		}
	})
	if limit == 0 || count == 0 {
		return 0, nil
	}
	command.Command = &wire.StreamCommand_Skip{Skip: min(limit, count)}
	results, err := s.propose(ctx, command)
	if err != nil {
		return 0, err
	}
	return results[0].Count, nil
}
