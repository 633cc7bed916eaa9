package program_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"runtime"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/rest"
	"github.com/slimfaas/slimfaas/shared/settings"
	"github.com/slimfaas/slimfaas/shared/socket"
)

// newProgram returns an example program, named "mill", whose main function is run.
func newProgram(run func()) *program.Program[config] {
	return &program.Program[config]{
		Name: "mill",
		Log:  func(c *config) *settings.Log { return &c.Log },
		Run: func(context.Context, *config, *slog.Logger) error {
			run()
			return nil
		},
	}
}

// This test is not parallel, because it changes GOMAXPROCS and socket.SetEnabled for the whole process.
func TestRuntimeTuningControlsGOMAXPROCSAndRawSyscalls(t *testing.T) {
	defer socket.SetEnabled(true)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, tt := range []struct {
		name, tuning, gomaxprocs string
		wantManagedProcs         bool
		wantRawSyscalls          bool
	}{
		{name: "default", wantManagedProcs: true, wantRawSyscalls: true},
		{name: "off", tuning: "false"},
		{name: "on", tuning: "true", wantManagedProcs: true, wantRawSyscalls: true},
		{name: "GOMAXPROCS is set", gomaxprocs: "7", wantRawSyscalls: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Setenv("GOMAXPROCS", tt.gomaxprocs)
			var procsAreManaged, usesRawSyscalls bool
			p := newProgram(func() {
				moreProcs := runtime.GOMAXPROCS(0) + 1
				rest.EnsureProcs(moreProcs)
				procsAreManaged = runtime.GOMAXPROCS(0) >= moreProcs
				usesRawSyscalls = socket.Enabled()
			})
			environ := []string{"MILL_NEEDS=wind", "RUNTIME_TUNING=" + tt.tuning}
			status := p.Do(t.Context(), nil, program.Terminal{Environ: environ, Err: io.Discard})
			if status != program.ExitOK {
				t.Fatalf("exit status %d", status)
			}
			if procsAreManaged != tt.wantManagedProcs || usesRawSyscalls != tt.wantRawSyscalls {
				t.Errorf("GOMAXPROCS managed: %v, raw system calls: %v; want %v and %v",
					procsAreManaged, usesRawSyscalls, tt.wantManagedProcs, tt.wantRawSyscalls)
			}
		})
	}
}

func TestInvalidRuntimeTuningFailsStartup(t *testing.T) {
	t.Parallel()
	p := newProgram(func() { t.Error("the program was started") })
	var log bytes.Buffer
	environ := []string{"MILL_NEEDS=wind", "RUNTIME_TUNING=maybe"}
	status := p.Do(t.Context(), nil, program.Terminal{Environ: environ, Err: &log})
	if status != program.ExitError || !strings.Contains(log.String(), "RUNTIME_TUNING") {
		t.Errorf("exit status %d, log %s", status, &log)
	}
}

func TestConfigDocListsRuntimeTuning(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	newProgram(nil).Do(t.Context(), []string{"config-doc"}, program.Terminal{Out: &out})
	if want := "| `RUNTIME_TUNING` | true/false | `true` |"; !strings.Contains(out.String(), want) {
		t.Errorf("%q is missing from:\n%s", want, &out)
	}
}
