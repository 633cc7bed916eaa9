// Package program is the common main function of the SlimFaas programs. It dispatches subcommands, loads the
// settings, creates the logger, handles signals and chooses the exit status.
package program

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// Exit statuses.
const (
	ExitOK    = 0
	ExitError = 1
	ExitUsage = 2 // the command line is wrong
)

// Program describes a program whose configuration is the struct type C. The subcommands run, health, version,
// config-doc and help are built in.
type Program[C any] struct {
	// Name is the program's name in lower case. In upper case, it is the prefix of the program's settings.
	Name string
	// Usage is what help prints.
	Usage string
	// Log and Admin return the logger's settings and the admin listener's address from the configuration.
	Log   func(*C) *settings.Log
	Admin func(*C) string
	// Run runs the program until ctx is done.
	Run func(ctx context.Context, cfg *C, log *slog.Logger) error
	// Commands holds additional subcommands by name. args are the arguments after the name.
	Commands map[string]func(ctx context.Context, args []string, t Terminal) error
	// Surface, if set, lists the program's routes and metrics, one per line. The generators of the reference pages read
	// them from the hidden command `surface`.
	Surface func() []string
}

// Terminal holds the environment variables and the standard streams of a command. The streams need not be a
// TTY.
type Terminal struct {
	Environ  []string // NAME=value entries, as from os.Environ
	In       io.Reader
	Out, Err io.Writer
}

// ExitStatusError is an error that chooses the program's exit status.
type ExitStatusError interface {
	error
	ExitStatus() int
}

type usageError struct{ error }

func (usageError) ExitStatus() int { return ExitUsage }

// UsageErrorf returns an ExitStatusError with the status ExitUsage, for an invalid command line.
func UsageErrorf(format string, values ...any) error {
	return usageError{fmt.Errorf(format, values...)}
}

// Main runs the process's command line and exits. SIGINT and SIGTERM cancel the command's context.
func (p *Program[C]) Main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	status := p.Do(ctx, os.Args[1:], Terminal{Environ: os.Environ(), In: os.Stdin, Out: os.Stdout, Err: os.Stderr})
	stop()
	os.Exit(status)
}

// Do runs one command line and returns the exit status.
func (p *Program[C]) Do(ctx context.Context, args []string, t Terminal) (status int) {
	name := ""
	if len(args) > 0 {
		name, args = args[0], args[1:]
	}
	if command, ok := p.Commands[name]; ok {
		return p.reportError(command(ctx, args, t), t)
	}
	builtIn := []string{"run", "health", "version", "config-doc", "setting-names", "surface"}
	if WantsHelp(args) && slices.Contains(builtIn, name) {
		name = "help"
	}
	switch name {
	case "", "run":
		return p.run(ctx, t)
	case "health":
		var cfg C
		// Only the admin address is needed, so other errors do not matter.
		_, _ = settings.Load(p.Prefix(), &cfg, t.Environ)
		return p.reportError(httpserver.CheckReady(ctx, p.Admin(&cfg)), t)
	case "version", "--version", "-version":
		fmt.Fprintln(t.Out, telemetry.VersionLine(p.Name))
		fmt.Fprint(t.Err, telemetry.CommitNote())
	case "config-doc":
		fmt.Fprint(t.Out, settings.Markdown(p.Prefix(), new(C)))
	case "setting-names": // hidden; the local supervisor reads it
		names, err := settings.Names(p.Prefix(), new(C))
		if err != nil {
			return p.reportError(err, t)
		}
		fmt.Fprintln(t.Out, strings.Join(names, "\n"))
	case "help", "--help", "-help", "-h":
		fmt.Fprint(t.Out, p.Usage)
	case "surface":
		if p.Surface != nil {
			fmt.Fprintln(t.Out, strings.Join(p.Surface(), "\n"))
		}
	default:
		fmt.Fprintf(t.Err, "%s: unknown command %q\n\n%s", p.Name, name, p.Usage)
		return ExitUsage
	}
	return ExitOK
}

// WantsHelp reports whether args contain a help flag. Arguments after "--" belong to the user's command.
func WantsHelp(args []string) bool {
	for _, arg := range args {
		switch arg {
		case "--":
			return false
		case "--help", "-help", "-h":
			return true
		}
	}
	return false
}

// Prefix returns the prefix of the program's environment variables, such as "EDGE_".
func (p *Program[C]) Prefix() string { return strings.ToUpper(p.Name) + "_" }

// reportError prints err, if it is not nil, and returns the corresponding exit status.
func (p *Program[C]) reportError(err error, t Terminal) int {
	if err == nil {
		return ExitOK
	}
	fmt.Fprintf(t.Err, "%s: %s\n", p.Name, strings.TrimPrefix(err.Error(), p.Name+" "))
	if statusErr, ok := errors.AsType[ExitStatusError](err); ok {
		return statusErr.ExitStatus()
	}
	return ExitError
}

// run loads the settings and calls p.Run. Once the logger exists, errors are logged instead of printed.
func (p *Program[C]) run(ctx context.Context, t Terminal) int {
	cfg := new(C)
	warnings, err := settings.Load(p.Prefix(), cfg, t.Environ)
	log, logErr := telemetry.NewLogger(t.Err, p.Log(cfg).Level.String(), p.Log(cfg).Format)
	if logErr != nil {
		return p.reportError(logErr, t)
	}
	for _, warning := range warnings {
		log.Warn("configuration", "warning", warning)
	}
	if err != nil {
		err = fmt.Errorf("reading the configuration: %w", err)
	} else {
		log.Info("starting", append([]any{"version", telemetry.Version}, settings.LogAttrs(cfg)...)...)
		err = p.Run(ctx, cfg, log)
	}
	if err != nil && (ctx.Err() == nil || !errors.Is(err, context.Canceled)) {
		log.Error("stopped by an error", "err", err)
		return ExitError
	}
	return ExitOK
}
