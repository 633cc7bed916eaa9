package disk

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// RepeatLogInterval is the minimum time between two log lines about one failure that a full disk causes. The log is
// often written to that disk.
const RepeatLogInterval = time.Minute

// fullDiskTexts identify the errors that a full disk causes. The Raft library passes on only the text of many errors.
var fullDiskTexts = []string{
	syscall.ENOSPC.Error(), syscall.EDQUOT.Error(), ErrNoRoom.Error(), "disk is full", "% full",
}

// LimitFullDiskLines returns a logger that writes each warning or error about a full disk, on this node or another,
// at most once a minute. It passes all other lines on.
func LimitFullDiskLines(log *slog.Logger) *slog.Logger {
	return slog.New(limitingHandler{Handler: log.Handler(), lines: &loggedLines{at: map[string]time.Time{}}})
}

type limitingHandler struct {
	slog.Handler
	lines *loggedLines
}

// Handle implements slog.Handler.
func (h limitingHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn && isAboutFullDisk(r) && !h.lines.tryRecord(r.Message, r.Time) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h limitingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return limitingHandler{Handler: h.Handler.WithAttrs(attrs), lines: h.lines}
}

// WithGroup implements slog.Handler.
func (h limitingHandler) WithGroup(name string) slog.Handler {
	return limitingHandler{Handler: h.Handler.WithGroup(name), lines: h.lines}
}

func isAboutFullDisk(r slog.Record) (found bool) {
	r.Attrs(func(attr slog.Attr) bool {
		if err, ok := attr.Value.Any().(error); ok {
			found = slices.ContainsFunc(fullDiskTexts, func(text string) bool { return strings.Contains(err.Error(), text) })
		}
		return !found
	})
	return found
}

// loggedLines remembers when each message was last written. Messages are constants, so their number is bounded.
type loggedLines struct {
	mu sync.Mutex // guards at
	at map[string]time.Time
}

// tryRecord reports whether the message may be written now, and if so records that it was.
func (l *loggedLines) tryRecord(message string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.at[message]) < RepeatLogInterval {
		return false
	}
	l.at[message] = now
	return true
}
