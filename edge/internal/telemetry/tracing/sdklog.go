package tracing

import (
	"log/slog"

	"github.com/go-logr/logr"
)

// sdkLogSink passes the errors of the OpenTelemetry SDK, which are all about OTEL_* variables, to the edge's log. It
// keeps only the step that failed, such as "parse headers". The error and the values quote the variable, which may hold
// a token, a password or a key.
type sdkLogSink struct{ log *slog.Logger }

func (s sdkLogSink) Error(_ error, step string, _ ...any) {
	s.log.Warn("ignoring an invalid OTEL_* variable", "step", step)
}

func (sdkLogSink) Init(logr.RuntimeInfo)            {}
func (sdkLogSink) Enabled(int) bool                 { return false }
func (sdkLogSink) Info(int, string, ...any)         {}
func (s sdkLogSink) WithValues(...any) logr.LogSink { return s }
func (s sdkLogSink) WithName(string) logr.LogSink   { return s }
