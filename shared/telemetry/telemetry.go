// Package telemetry is the observability setup of every program: its logger, metrics registry and build version.
package telemetry

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// devVersion is the Version of a build that has no version of its own.
const devVersion = "dev"

// Version is the build's version, set with -ldflags "-X github.com/slimfaas/slimfaas/shared/telemetry.Version=…".
// Without that flag, as with `go install`, it is the module version from the build information.
var Version = devVersion

// The fallback is set in init, because -X works only on a variable with a constant initializer.
func init() {
	if info, ok := debug.ReadBuildInfo(); ok && Version == devVersion && info.Main.Version != "" &&
		info.Main.Version != "(devel)" {
		Version = info.Main.Version
	}
}

// VersionLine returns the output of `<program> version`: the program, version, revision if known, Go version and
// platform.
func VersionLine(program string) string {
	revision := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				revision = " (" + s.Value[:min(12, len(s.Value))] + ")"
			}
		}
	}
	return fmt.Sprintf("%s %s%s %s %s/%s", program, Version, revision, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

// commitTimestamp is the time of the build's commit in UTC, as in 20261231233646. make sets it with -ldflags.
var commitTimestamp string

const upgradeNotesURL = "https://github.com/slimfaas/slimfaas/blob/main/CHANGELOG.md"

// CommitNote returns a line that says when the build's source was committed, or "" if the build does not record that.
// The changelog tells releases apart by that time. It belongs on standard error, because scripts parse the version.
func CommitNote() string {
	committed, ok := commitTime(commitTimestamp, Version)
	if !ok {
		return ""
	}
	return "committed " + committed.Format("2006-01-02 15:04") + " UTC; upgrade notes: " + upgradeNotesURL + "\n"
}

// commitTime parses timestamp or, if that is empty, the time in a pseudo-version of `go install`, such as
// v0.0.0-20261231233646-5a1969cd0000.
func commitTime(timestamp, version string) (time.Time, bool) {
	parts := strings.FieldsFunc(version, func(r rune) bool { return r == '-' || r == '.' })
	if timestamp == "" && len(parts) >= 2 {
		timestamp = parts[len(parts)-2]
	}
	committed, err := time.Parse("20060102150405", timestamp)
	return committed, err == nil
}

// NewLogger returns a logger that writes to w. level is debug, info (the default), warn or error. format is json
// or text; the default is text if w is a terminal, and json otherwise.
func NewLogger(w io.Writer, level, format string) (*slog.Logger, error) {
	var minLevel slog.Level
	if level != "" {
		if err := minLevel.UnmarshalText([]byte(level)); err != nil {
			return nil, fmt.Errorf("invalid log level %q (LOG_LEVEL): expected debug, info, warn or error", level)
		}
	}
	options := &slog.HandlerOptions{Level: minLevel}
	switch strings.ToLower(format) {
	case "json":
		return slog.New(slog.NewJSONHandler(w, options)), nil
	case "text":
		return slog.New(slog.NewTextHandler(w, options)), nil
	case "":
		if isTerminal(w) {
			return slog.New(slog.NewTextHandler(w, options)), nil
		}
		return slog.New(slog.NewJSONHandler(w, options)), nil
	}
	return nil, fmt.Errorf("invalid log format %q (LOG_FORMAT): expected json or text", format)
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// NewRegistry returns a registry with the Go runtime and process collectors, and the program's
// slimfaas_build_info.
func NewRegistry(program string) *prometheus.Registry {
	r := prometheus.NewRegistry()
	buildInfo := prometheus.NewGauge(prometheus.GaugeOpts{
		Name:        "slimfaas_build_info",
		Help:        "Always 1. The labels identify the build.",
		ConstLabels: prometheus.Labels{"program": program, "version": Version, "go": runtime.Version()},
	})
	buildInfo.Set(1)
	r.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), buildInfo)
	return r
}
