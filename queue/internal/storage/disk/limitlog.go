package disk

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/time/rate"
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
	return slog.New(limitingHandler{Handler: log.Handler(), limits: &sync.Map{}})
}

type limitingHandler struct {
	slog.Handler
	// limits has a *rate.Sometimes for each message. Messages are constants, so their number is bounded.
	limits *sync.Map
}

// Handle implements slog.Handler.
func (h limitingHandler) Handle(ctx context.Context, r slog.Record) (err error) {
	if r.Level < slog.LevelWarn || !isAboutFullDisk(r) {
		return h.Handler.Handle(ctx, r)
	}
	limit, _ := h.limits.LoadOrStore(r.Message, &rate.Sometimes{Interval: RepeatLogInterval})
	limit.(*rate.Sometimes).Do(func() { err = h.Handler.Handle(ctx, r) })
	return err
}

// WithAttrs implements slog.Handler.
func (h limitingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return limitingHandler{Handler: h.Handler.WithAttrs(attrs), limits: h.limits}
}

// WithGroup implements slog.Handler.
func (h limitingHandler) WithGroup(name string) slog.Handler {
	return limitingHandler{Handler: h.Handler.WithGroup(name), limits: h.limits}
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
