package program_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/settings"
)

type config struct {
	Log      settings.Log
	Admin    string `env:"ADMIN_ADDRESS" envDefault:"127.0.0.1:1" doc:"Where it answers /ready."`
	Required string `env:"NEEDS,required,notEmpty" doc:"Something."`
}

type exitStatus7Error struct{ error }

func (exitStatus7Error) ExitStatus() int { return 7 }

func TestExitStatusAndOutputOfCommands(t *testing.T) {
	t.Parallel()
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	p := program.Program[config]{
		Name:    "mill",
		Usage:   "usage: mill\n",
		Log:     func(c *config) *settings.Log { return &c.Log },
		Admin:   func(c *config) string { return c.Admin },
		Surface: func() []string { return []string{"route GET /flour | everybody"} },
		Run: func(ctx context.Context, c *config, _ *slog.Logger) error {
			if c.Required == "water" {
				return errors.New("the river is dry")
			}
			return ctx.Err()
		},
		Commands: map[string]func(context.Context, []string, program.Terminal) error{
			"grind": func(_ context.Context, args []string, _ program.Terminal) error {
				if len(args) == 0 {
					return program.UsageErrorf("mill grind: expected what")
				}
				return exitStatus7Error{errors.New("no room")}
			},
		},
	}
	for _, c := range []struct {
		args, environ string
		status        int
		out, err      string
	}{
		{"", "MILL_NEEDS=wind", program.ExitOK, "", `"msg":"starting"`},
		{"run", "MILL_NEEDS=wind", program.ExitOK, "", `"version":`},
		{"", "MILL_NEEDS=water", program.ExitError, "", "the river is dry"},
		{"", "", program.ExitError, "", "MILL_NEEDS"},
		{"", "LOG_FORMAT=xml", program.ExitError, "", "LOG_FORMAT"},
		{"grind", "", program.ExitUsage, "", "mill: grind: expected what"},
		{"grind corn", "", 7, "", "mill: no room"},
		{"dance", "", program.ExitUsage, "", `unknown command "dance"`},
		{"health", "", program.ExitError, "", "127.0.0.1:1"},
		{"version", "", program.ExitOK, "mill ", ""},
		{"config-doc", "", program.ExitOK, "`MILL_NEEDS`", ""},
		{"setting-names", "", program.ExitOK, "\nMILL_NEEDS\n", ""},
		{"--help", "", program.ExitOK, "usage: mill", ""},
		{"health --help", "", program.ExitOK, "usage: mill", ""},
		{"run -h", "", program.ExitOK, "usage: mill", ""},
		{"surface", "", program.ExitOK, "route GET /flour | everybody\n", ""},
		{"-help", "", program.ExitOK, "usage: mill", ""},
		{"-version", "", program.ExitOK, "mill ", ""},
	} {
		var out, err bytes.Buffer
		status := p.Do(canceled, strings.Fields(c.args), program.Terminal{Environ: []string{c.environ}, Out: &out, Err: &err})
		if status != c.status || !strings.Contains(out.String(), c.out) || !strings.Contains(err.String(), c.err) {
			t.Errorf("mill %s with %s: %d\n%s\n%s", c.args, c.environ, status, out.String(), err.String())
		}
	}
}
