package streams

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The methods in this file take the generation of the stream whose access rules the caller has checked, and do
// nothing if the stream has been replaced since. Functions are named as in the function table.

// Position is where a replay begins: at the message with this Number or, if that is 0, at the first message that was
// appended at UnixMs or later. The zero value is the oldest message.
type Position struct {
	Number uint64
	UnixMs int64
}

// Subscribe subscribes a function that needs no annotation, behind the stream's last message. The subscription lasts
// until Unsubscribe, or until the function is gone. It does nothing if the function already subscribes.
func (s *Service) Subscribe(ctx context.Context, name string, generation stream.Generation, functionName string) error {
	entry, found := s.config.Table.Get(functionName)
	if !found {
		return &Error{NotFound, "no such function"}
	}
	if reason := s.config.Names.HoldReason(entry.Record); reason != "" {
		return &Error{Conflict, reason}
	}
	declared := declarationOf(entry)
	if entry.Record.GetKind() == wire.KindWorker && !declared.isComplete {
		// An older edge would pass private messages and credentials on to an external worker.
		return &Error{Conflict, "the function's workers were registered by an edge or a scaler of an older release"}
	}
	settings := &wire.StreamSubscribe{Namespace: declared.namespace}
	s.config.Node.View(func(m *fsm.Machine) {
		if current := fsm.StateOf[*stream.State](m).Stream(name); current != nil {
			settings.Private = current.Info().Private
		}
	})
	if wanted, isDeclared := declared.find(name); isDeclared {
		r := request{tableFunction{declaration: declared, version: entry.Record.GetVersion()}, "", wanted}.
			joining(settings.GetPrivate())
		settings.Private = r.isPrivate()
		if declared.isComplete {
			settings = r.settings()
		}
	}
	if declared.joinsOnly && settings.GetPrivate() {
		return &Error{Conflict, "an external worker gets no private streams"}
	}
	return s.administer(ctx, name, generation, functionName,
		&wire.StreamCommand{Command: &wire.StreamCommand_Subscribe{Subscribe: settings}})
}

// Unsubscribe ends a subscription. If the function's annotation names the stream, a new one starts at the end.
func (s *Service) Unsubscribe(
	ctx context.Context, name string, generation stream.Generation, functionName string,
) error {
	return s.administer(ctx, name, generation, functionName,
		&wire.StreamCommand{Command: &wire.StreamCommand_Unsubscribe{Unsubscribe: true}})
}

// Replay restarts a subscription at another position. Attempts in progress may end, but count for nothing.
func (s *Service) Replay(
	ctx context.Context, name string, generation stream.Generation, functionName string, from Position,
) error {
	return s.administer(ctx, name, generation, functionName, &wire.StreamCommand{
		Version: stream.Version2,
		Command: &wire.StreamCommand_Replay{Replay: &wire.StreamRewind{Number: from.Number, UnixMs: from.UnixMs}},
	})
}

// PreviewReplay returns the number of the message at which Replay would start, and how many unprocessed messages it
// would drop.
func (s *Service) PreviewReplay(
	name string, generation stream.Generation, functionName string, from Position,
) (start, dropped uint64, err error) {
	result := fsm.Result{Code: fsm.NotFound}
	s.config.Node.View(func(m *fsm.Machine) {
		if current := fsm.StateOf[*stream.State](m).Stream(name); current != nil && current.Info().Generation == generation {
			start, result = current.CheckReplay(s.config.Names.StoredNameFromPublic(m, functionName),
				&wire.StreamRewind{Number: from.Number, UnixMs: from.UnixMs})
		}
	})
	return start, result.Count, errorOf(result, Gone)
}

// Delete deletes a stream and its subscriptions. Functions whose annotations name it create it anew.
func (s *Service) Delete(ctx context.Context, name string, generation stream.Generation) error {
	return s.administer(ctx, name, generation, "", &wire.StreamCommand{Command: &wire.StreamCommand_Delete{Delete: true}})
}

// administer completes a command and commits it.
func (s *Service) administer(
	ctx context.Context, name string, generation stream.Generation, functionName string, c *wire.StreamCommand,
) error {
	c.Stream = name
	c.Generation = generation[:]
	s.config.Node.View(func(m *fsm.Machine) { c.Function = s.config.Names.StoredNameFromPublic(m, functionName) })
	results, err := s.propose(ctx, c)
	if err != nil {
		return err
	}
	if (c.GetDelete() || c.GetUnsubscribe()) && !s.declarations.isEmpty() {
		// A message that is published after the response must reach the subscriptions that annotations bring back.
		s.requestSync()
		s.wakeLeader.Send()
	}
	return errorOf(results[0], Gone)
}
