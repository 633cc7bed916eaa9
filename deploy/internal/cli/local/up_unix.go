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
	supervisor "github.com/slimfaas/slimfaas/deploy/internal/supervisor"
)

// up runs the stack in the foreground. The first SIGINT or SIGTERM ends it in order, the second at once.
func (o *options) up(c *cobra.Command, m *manifest.Manifest) error {
	bin := ""
	if o.programs == Beside {
		program, err := os.Executable()
		if err != nil {
			return fmt.Errorf("finding my own program: %w", err)
		}
		bin = filepath.Dir(program)
	}
	log := slog.New(slog.NewTextHandler(c.ErrOrStderr(), &slog.HandlerOptions{Level: level(o.environ)}))
	for _, p := range m.Warnings {
		log.Warn("a word on the manifest", "where", p.String())
	}
	for _, p := range m.Broken {
		log.Warn("something of a function or a job cannot be used; all others work", "where", p.String())
	}
	ctx, hurry, stop := supervisor.NotifyShutdown(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	// A terminal that goes away must not kill us in the middle of a line: SIGHUP follows. Notify and not Ignore, which
	// children would inherit.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	return supervisor.Run(ctx, supervisor.Options{
		Manifest: m, StateDir: o.stateDir(m), BinDir: bin, Environ: o.environ, NoRestart: o.noRestart, Clean: o.clean, SkipGrace: hurry,
		Ready: func(url string) {
			fmt.Fprintf(c.OutOrStdout(), "ready %s\nopen that address in a browser, and see the functions live; Ctrl-C ends all\n", url)
		}, Log: log,
	})
}

// level of our own log lines.
func level(environ []string) slog.Level {
	var l slog.Level
	for _, line := range environ {
		if v, ok := strings.CutPrefix(line, "LOG_LEVEL="); ok {
			_ = l.UnmarshalText([]byte(v)) // unknown: info
		}
	}
	return l
}
