//go:build linux || darwin

package local

import (
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor"
)

// up runs the stack (SlimFaas and everything that m declares) in the foreground. The first SIGINT, SIGTERM or
// SIGHUP stops it gracefully, and the second immediately.
func (o *options) up(c *cobra.Command, m *manifest.Manifest) error {
	// SlimFaas consists of three programs: edge, queue and scaler. With SameDirectory they are separate executables
	// next to this one. Otherwise binDir is empty, and this executable acts as each of them.
	binDir := ""
	if o.programSource == SameDirectory {
		executable, err := os.Executable()
		if err != nil {
			return fmt.Errorf("finding own executable: %w", err)
		}
		binDir = filepath.Dir(executable)
	}
	log := slog.New(slog.NewTextHandler(c.ErrOrStderr(), &slog.HandlerOptions{Level: logLevel(o.environ)}))
	for _, p := range m.Warnings {
		log.Warn("manifest warning", "where", p.String())
	}
	for _, p := range m.Broken {
		log.Warn("invalid setting of one program; the others are unaffected", "where", p.String())
	}
	ctx, forceStopCh, stop := supervisor.NotifyShutdown(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	// Writing to a closed terminal must not kill the supervisor; the SIGHUP that follows stops it cleanly.
	// Use Notify, because children would inherit signal.Ignore.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	return supervisor.Run(ctx, supervisor.Options{
		Manifest:    m,
		StateDir:    o.stateDir(m),
		BinDir:      binDir,
		Environ:     o.environ,
		NoRestart:   o.noRestart,
		Clean:       o.cleanState,
		ForceStopCh: forceStopCh,
		OnReady: func(url string) {
			fmt.Fprintf(c.OutOrStdout(),
				"ready %s\nopen that address in a browser to see the dashboard; press Ctrl-C to stop\n", url)
		},
		Log: log,
	})
}

// logLevel returns the level that LOG_LEVEL sets for the supervisor's own log.
func logLevel(environ []string) slog.Level {
	var l slog.Level
	for _, line := range environ {
		if v, ok := strings.CutPrefix(line, "LOG_LEVEL="); ok {
			_ = l.UnmarshalText([]byte(v)) // an unknown level means info
		}
	}
	return l
}
