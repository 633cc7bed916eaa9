package obs

import (
	"io"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"
)

// Describe returns the output of `<program> version`: the program, version, revision if known, Go version and
// platform. It is the former name of VersionLine.
//
// Deprecated: Use VersionLine.
func Describe(program string) string {
	return VersionLine(program)
}

// Logger returns a logger that writes to w. It is the former name of NewLogger.
//
// Deprecated: Use NewLogger.
func Logger(w io.Writer, level, format string) (*slog.Logger, error) {
	return NewLogger(w, level, format)
}

// Registry returns a Prometheus registry with the Go runtime and process collectors, and slimfaas_build_info.
// It is the former name of NewRegistry.
//
// Deprecated: Use NewRegistry.
func Registry(program string) *prometheus.Registry {
	return NewRegistry(program)
}

// Surface returns one line per metric of the collectors, with its label names. It is the former name of
// DescribeMetrics.
//
// Deprecated: Use DescribeMetrics.
func Surface(collectors ...prometheus.Collector) (lines []string) {
	return DescribeMetrics(collectors...)
}
