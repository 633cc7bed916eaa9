// Package program is how each program of SlimFaas starts: its commands, settings, logger and signals, and with what status it ends.
package program

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/slimfaas/slimfaas/shared/obs"
	"github.com/slimfaas/slimfaas/shared/rest"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/settings"
)

// What a program ends with.
const (
	ExitOK    = 0
	ExitError = 1
	ExitUsage = 2 // the command line is wrong
)

// Program is a program whose settings are a C. The commands health, version, config-doc and help are here; all others are its own.
type Program[C any] struct {
	// Name of the program, in lower case. Its settings begin with it, in upper case.
	Name string
	// Usage is what help prints.
	Usage string
	// Log and Admin find the settings that every program has: of the logger, and the address of /ready.
	Log   func(*C) *settings.Log
	Admin func(*C) string
	// Run is the program itself, until ctx ends.
	Run func(ctx context.Context, cfg *C, log *slog.Logger) error
	// Commands are the further ones, by name. args stand behind the name.
	Commands map[string]func(ctx context.Context, args []string, t Terminal) error
	// Surface lists what the program offers, as package surface puts it. The hidden command `surface` prints it. Nil: nothing to tell.
	Surface func() []string
}

// Terminal is what a command has of the world.
type Terminal struct {
	Environ  []string // lines NAME=value
	In       io.Reader
	Out, Err io.Writer
}

// Failure is an error that says what the program ends with.
type Failure interface {
	error
	ExitStatus() int
}

type misuse struct{ error }

func (misuse) ExitStatus() int { return ExitUsage }

// Misusef is the Failure of a command line that is wrong.
func Misusef(format string, values ...any) error { return misuse{fmt.Errorf(format, values...)} }

// Main runs the command line of this process until it is done, or SIGINT or SIGTERM ends it. It does not return.
func (p *Program[C]) Main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	status := p.Do(ctx, os.Args[1:], Terminal{Environ: os.Environ(), In: os.Stdin, Out: os.Stdout, Err: os.Stderr})
	stop()
	os.Exit(status)
}

// Do runs one command line and returns what the program ends with.
func (p *Program[C]) Do(ctx context.Context, args []string, t Terminal) (status int) {
	name := ""
	if len(args) > 0 {
		name, args = args[0], args[1:]
	}
	if command, ok := p.Commands[name]; ok {
		return p.status(command(ctx, args, t), t)
	}
	switch name {
	case "", "run":
		return p.run(ctx, t)
	case "health":
		var cfg C
		_, _ = settings.Load(p.Prefix(), &cfg, t.Environ) // the address is read whatever else is wrong
		return p.status(serve.CheckReady(ctx, p.Admin(&cfg)), t)
	case "version", "--version", "-version":
		fmt.Fprintln(t.Out, obs.Describe(p.Name))
	case "config-doc":
		fmt.Fprint(t.Out, settings.Markdown(p.Prefix(), new(C)))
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

// Prefix of the program's settings.
func (p *Program[C]) Prefix() string { return strings.ToUpper(p.Name) + "_" }

// status of a command, whose error is told.
func (p *Program[C]) status(err error, t Terminal) int {
	if err == nil {
		return ExitOK
	}
	fmt.Fprintf(t.Err, "%s: %s\n", p.Name, strings.TrimPrefix(err.Error(), p.Name+" "))
	var failure Failure
	if errors.As(err, &failure) {
		return failure.ExitStatus()
	}
	return ExitError
}

// run the program itself. What is wrong is told by the logger, as everything from then on.
func (p *Program[C]) run(ctx context.Context, t Terminal) int {
	var cfg C
	warnings, err := settings.Load(p.Prefix(), &cfg, t.Environ)
	log, logErr := obs.Logger(t.Err, p.Log(&cfg).Level.String(), p.Log(&cfg).Format)
	if logErr != nil {
		return p.status(logErr, t)
	}
	for _, warning := range warnings {
		log.Warn("configuration", "warning", warning)
	}
	if err != nil {
		err = fmt.Errorf("reading the configuration: %w", err)
	} else {
		log.Info("starting", append([]any{"version", obs.Version}, settings.Effective(&cfg)...)...)
		defer rest.Allow()()
		err = p.Run(ctx, &cfg, log)
	}
	if err != nil && (ctx.Err() == nil || !errors.Is(err, context.Canceled)) {
		log.Error("stopped by an error", "err", err)
		return ExitError
	}
	return ExitOK
}
