package obs

import (
	"io"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"
)

// Seldom is the former name of LogLimiter.
//
// Deprecated: Use LogLimiter.
type Seldom = LogLimiter

// Describe is the former name of VersionLine.
//
// Deprecated: Use VersionLine.
func Describe(program string) string {
	return VersionLine(program)
}

// Logger is the former name of NewLogger.
//
// Deprecated: Use NewLogger.
func Logger(w io.Writer, level, format string) (*slog.Logger, error) {
	return NewLogger(w, level, format)
}

// Registry is the former name of NewRegistry.
//
// Deprecated: Use NewRegistry.
func Registry(program string) *prometheus.Registry {
	return NewRegistry(program)
}

// Surface is the former name of DescribeMetrics.
//
// Deprecated: Use DescribeMetrics.
func Surface(collectors ...prometheus.Collector) (lines []string) {
	return DescribeMetrics(collectors...)
}
