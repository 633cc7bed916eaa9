package raftnode

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// newRaftLogger adapts log for the Raft library. The library's Info level maps to Debug, because it reports
// every step of every election and the node logs the important ones itself. Messages below Warn are not even
// formatted unless debug logging is on.
func newRaftLogger(log *slog.Logger) hclog.Logger {
	level := hclog.Warn
	if log.Enabled(context.Background(), slog.LevelDebug) { // does no I/O, so no context is needed
		level = hclog.Debug
	}
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: level, Output: io.Discard})
	logger.RegisterSink(&slogSink{log: log})
	return logger
}

// slogSink forwards the library's messages to slog. Anyone who can reach the Raft port can trigger a message
// per connection, so each distinct warning or error is limited to one line a second.
type slogSink struct {
	log     *slog.Logger
	limiter telemetry.LogLimiter
}

// Accept implements hclog.SinkAdapter.
func (s *slogSink) Accept(_ string, level hclog.Level, message string, args ...any) {
	slogLevel := slog.LevelDebug
	switch level {
	case hclog.Warn:
		slogLevel = slog.LevelWarn
	case hclog.Error:
		slogLevel = slog.LevelError
	}
	args = append([]any{"from", "raft"}, renameTakenKeys(args)...)
	if slogLevel == slog.LevelDebug || slices.ContainsFunc(args, isAwaitingAdmission) || needsSnapshot(message, args) {
		s.log.Debug(message, args...) //nolint:sloglint // the message is the library's
		return
	}
	// The limiter calls the function now or within a second, unless a newer line with the same message
	// replaces it. suppressedCount is the number of such lines that were dropped.
	s.limiter.Write(message, func(suppressedCount int) {
		if suppressedCount > 0 {
			args = append(args, "repeated", suppressedCount)
		}
		s.log.Log(context.Background(), slogLevel, message, args...) //nolint:sloglint // the library's message
	})
}

// renameTakenKeys returns a copy of the library's keys and values, with a prefix on the keys that every line already
// has. A parser keeps only one value of a key.
func renameTakenKeys(args []any) []any {
	args = slices.Clone(args)
	for i := 0; i < len(args); i += 2 {
		switch key, _ := args[i].(string); key {
		case slog.TimeKey, slog.LevelKey, slog.MessageKey, "from":
			args[i] = "raft_" + key
		}
	}
	return args
}

// needsSnapshot reports whether a line only says that the leader has deleted an entry that a follower lacks. The leader
// then sends a snapshot, and a failure of that has its own line.
func needsSnapshot(message string, args []any) bool {
	return message == "failed to get log" && slices.ContainsFunc(args, func(value any) bool {
		err, ok := value.(error)
		return ok && errors.Is(err, raft.ErrLogNotFound)
	})
}

// isAwaitingAdmission reports whether a logged value is a refusal by a node that is not admitted yet. That is part of
// every start, and the node warns if it lasts. The library carries only the text of another node's error.
func isAwaitingAdmission(value any) bool {
	err, ok := value.(error)
	if !ok {
		return false
	}
	switch err.Error() {
	case admission.ErrNoVote.Error(), admission.ErrNotAcceptingEntries.Error(), admission.ErrLogUnconfirmed.Error(),
		admission.ErrLeaderClusterUnknown.Error():
		return true
	}
	return false
}
