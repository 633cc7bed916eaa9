package command

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// useEngineWithOneRun points DOCKER_HOST at a fake engine whose only container is a job run.
func useEngineWithOneRun(t *testing.T) (removals *atomic.Int32) {
	t.Helper()
	removals = new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodDelete:
			removals.Add(1)
		case strings.Contains(r.URL.Query().Get("filters"), label.RunID):
			fmt.Fprint(w, `[{"Id": "backup-1", "State": "running"}]`)
		default:
			fmt.Fprint(w, "[]")
		}
	}))
	t.Cleanup(server.Close)
	t.Setenv("DOCKER_HOST", "tcp://"+server.Listener.Addr().String())
	t.Setenv("DOCKER_CERT_PATH", "")
	t.Setenv("DOCKER_TLS_VERIFY", "")
	return removals
}

func doDockerDriver(t *testing.T, args string, environ ...string) (status int, output string) {
	t.Helper()
	var out strings.Builder
	terminal := program.Terminal{Environ: append(environ, "SCALER_DOCKER_DIR="+t.TempDir()), Out: &out, Err: &out}
	status = scalerProgram.Do(t.Context(), strings.Fields("docker-driver "+args), terminal)
	return status, out.String()
}

func TestSweepRemovesRunsOfOthersOnlyWithAll(t *testing.T) {
	removals := useEngineWithOneRun(t)
	for _, c := range []struct {
		args         string
		wantStatus   int
		wantRemovals int32
	}{
		{"sweep", program.ExitOK, 0},
		{"sweep --all", program.ExitOK, 1},
		{"sweep -all", program.ExitOK, 1},
		{"sweep --help", program.ExitOK, 0},
		{"sweep --dry-run", program.ExitUsage, 0},
		{"sweep --all --dry-run", program.ExitUsage, 0},
		{"health --all", program.ExitUsage, 0},
	} {
		if status, output := doDockerDriver(t, c.args); status != c.wantStatus {
			t.Errorf("%s: exit status = %d, want %d; output: %s", c.args, status, c.wantStatus, output)
		}
		if got := removals.Swap(0); got != c.wantRemovals {
			t.Errorf("%s: removed containers = %d, want %d", c.args, got, c.wantRemovals)
		}
	}
}

func TestDockerDriverSaysWhyItDoesNotStart(t *testing.T) {
	useEngineWithOneRun(t)
	for _, c := range []struct {
		args    string
		environ []string
		want    string
	}{
		{"help", nil, dockerDriverUsage},
		{"serve", nil, "unknown arguments"},
		{"--", nil, "unknown arguments"},
		{"", nil, "SCALER_SECRETS_DIR is not set"},
		{"-- true", nil, "SCALER_SECRETS_DIR is not set"},
		{"", []string{"SCALER_SECRETS_DIR=" + t.TempDir()}, "token-local"},
		{"", testEnviron(t, "SCALER_NAMESPACES=a,b"), "lists 2 namespaces"},
		{"health", testEnviron(t), wire.LocalSocket},
	} {
		if _, got := doDockerDriver(t, c.args, c.environ...); !strings.Contains(got, c.want) {
			t.Errorf("output for the arguments %q = %q, want it to contain %q", c.args, got, c.want)
		}
	}
}
