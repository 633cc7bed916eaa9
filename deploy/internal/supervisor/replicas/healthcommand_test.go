package replicas

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func hasDetail(text string) func(wire.LocalWorkload) bool {
	return func(w wire.LocalWorkload) bool {
		return len(w.Replicas) == 1 && strings.Contains(w.Replicas[0].Detail, text)
	}
}

func TestHealthCommandTakesPrecedenceOverTheOpenPort(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Dir = dir
		f.Health.Path = ""
		f.HealthCommand = []string{"sh", "-c", "echo port {port} is recovering; test -e recovered"}
	})
	fixture.scale(1, 1)
	fixture.waitFor("the command's output", hasDetail("is recovering"))
	r := fixture.state.Replicas[0]
	if want := fmt.Sprintf("health.command failed (exit status 1): port %d is recovering", r.Port); r.Detail != want ||
		r.State != wire.LocalStarting {
		t.Errorf("got %+v, want a starting replica with the detail %q", r, want)
	}
	if err := os.WriteFile(filepath.Join(dir, "recovered"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	fixture.waitFor("ready", exactlyReady("0"))
	for _, state := range fixture.stateHistory {
		if len(state.Replicas) > 0 && state.Replicas[0].ReadinessProbe != nil {
			t.Fatalf("the edges were allowed to probe the port: %+v", state.Replicas[0])
		}
	}
}

func TestHealthCommandThatHangsOrIsMissing(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	for want, command := range map[string][]string{
		"did not finish within": {"sleep", "600"}, "health.command cannot run": {"no-such-program"},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
				f.Health.Path = ""
				f.Health.Timeout = 200 * time.Millisecond
				f.HealthCommand = command
			})
			fixture.scale(1, 1)
			fixture.waitFor("the reason", hasDetail(want))
		})
	}
}
