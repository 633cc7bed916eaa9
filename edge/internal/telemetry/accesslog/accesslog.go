// Package accesslog writes an optional log line for each request. To bound its cost, requests beyond a
// per-second limit are only counted.
package accesslog

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/truncate"
)

const (
	// maxFieldBytes limits the length of the method, path and user agent in a line.
	maxFieldBytes = 256
)

// Entry describes a completed request.
type Entry struct {
	Start      time.Time
	Method     string
	Path       string // as sent, without its query, which often carries secrets
	Function   string // empty if the request matched no function
	ClientAddr string // client address, resolved through trusted proxies
	UserAgent  string
	TraceID    string // trace ID from the traceparent header, if any
	Status     int    // 0 if the connection was closed or hijacked for an upgrade
	BodyBytes  int64  // size of the response body
	Aborted    bool   // the response was cut short
}

// Log writes entries. Safe for concurrent use.
type Log struct {
	logger            *slog.Logger
	maxLinesPerSecond int
	now               func() time.Time

	mu              sync.Mutex // guards all below
	currentSecond   int64      // the current Unix second
	linesThisSecond int        // lines written during currentSecond
	droppedLines    int        // lines dropped since the last warning about them
}

// New returns a Log that writes at most maxLinesPerSecond lines per second.
func New(logger *slog.Logger, maxLinesPerSecond int) *Log {
	return &Log{logger: logger, maxLinesPerSecond: maxLinesPerSecond, now: time.Now}
}

// Write logs the entry, or only counts it if the rate limit is reached.
func (l *Log) Write(e Entry) {
	now := l.now()
	droppedLines, ok := l.reserveLine(now)
	if droppedLines > 0 {
		l.logger.Warn("access log lines dropped by rate limit", "requests", droppedLines, "limit", l.maxLinesPerSecond)
	}
	if !ok {
		return
	}
	attrs := []slog.Attr{
		slog.String("method", truncate.Bytes(e.Method, maxFieldBytes)),
		slog.String("path", truncate.Bytes(e.Path, maxFieldBytes)),
		slog.Int("status", e.Status),
		slog.Int64("bytes", e.BodyBytes),
		slog.Float64("ms", float64(now.Sub(e.Start).Microseconds())/1000), slog.String("caller", e.ClientAddr),
	}
	if e.Function != "" {
		attrs = append(attrs, slog.String("fn", e.Function))
	}
	if e.UserAgent != "" {
		attrs = append(attrs, slog.String("agent", truncate.Bytes(e.UserAgent, maxFieldBytes)))
	}
	if e.TraceID != "" {
		attrs = append(attrs, slog.String("trace", e.TraceID))
	}
	if e.Aborted {
		attrs = append(attrs, slog.Bool("aborted", true))
	}
	l.logger.LogAttrs(context.Background(), slog.LevelInfo, "request", attrs...)
}

// reserveLine reports whether a line may be written now. On the first call in a new second, it also returns
// how many lines were dropped before.
func (l *Log) reserveLine(now time.Time) (droppedLines int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := now.Unix(); s != l.currentSecond {
		droppedLines, l.droppedLines = l.droppedLines, 0
		l.currentSecond = s
		l.linesThisSecond = 0
	}
	if l.linesThisSecond >= l.maxLinesPerSecond {
		l.droppedLines++
		return droppedLines, false
	}
	l.linesThisSecond++
	return droppedLines, true
}

// TraceID returns the trace ID in a W3C traceparent header (version 00 or compatible), or "" if it is
// malformed.
func TraceID(traceparent string) string {
	const idStart, idEnd = len("00-"), len("00-") + 32
	if len(traceparent) < idEnd+1 || traceparent[2] != '-' || traceparent[idEnd] != '-' {
		return ""
	}
	id := traceparent[idStart:idEnd]
	for i := range len(id) {
		if c := id[i]; !((c >= '0' && c <= '9') || (c >= 'a' && c <= 'f')) {
			return ""
		}
	}
	return id
}

// Writer is an http.ResponseWriter that records the response's status and size.
type Writer struct {
	http.ResponseWriter
	Status    int // 0 until the header is written
	BodyBytes int64
}

// WriteHeader implements http.ResponseWriter.
func (w *Writer) WriteHeader(status int) {
	if w.Status == 0 && (status >= 200 || status == http.StatusSwitchingProtocols) {
		w.Status = status
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *Writer) Write(p []byte) (int, error) {
	if w.Status == 0 {
		w.Status = http.StatusOK
	}
	n, err := w.ResponseWriter.Write(p)
	w.BodyBytes += int64(n)
	return n, err
}

// Unwrap is for http.ResponseController.
func (w *Writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }
