package components

import (
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/stackdir"
)

func TestDiskShortageAtStart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		levels, exiting        []int
		dockerDriverDir        string
		isForming              bool
		wantWarning, wantAbort bool
	}{
		"enough space":       {levels: []int{0}},
		"calls are rejected": {levels: []int{2}, wantWarning: true},
		"full":               {levels: []int{3}, wantWarning: true},
		"all full":           {levels: []int{3, 3, 3}, wantWarning: true},
		"cluster is forming": {levels: []int{3, 3, 3}, isForming: true},
		"minority exits":     {levels: []int{3, 3, 0}, exiting: []int{2}, wantWarning: true},
		"majority exits":     {levels: []int{3, 0, 0}, exiting: []int{1, 2}, wantAbort: true},
		"majority exits in a container": {
			levels:          []int{3, 0, 0},
			exiting:         []int{1, 2},
			dockerDriverDir: "/driver",
			wantWarning:     true,
		},
	} {
		var log strings.Builder
		var cause error
		s := &Set{
			opts:           Options{DockerDriverDir: c.dockerDriverDir, Log: slog.New(slog.NewTextHandler(&log, nil))},
			plan:           launchPlan{ports: ports.Assignments{}, stateDir: stackdir.Dir{Root: "/state"}},
			startupMonitor: newStartupMonitor(nil, "", func(err error) { cause = err }),
		}
		s.plan.cluster.Nodes = len(c.levels)
		for _, i := range c.exiting {
			s.startupMonitor.failureCount[queueName(i)] = 2
		}
		for i, level := range c.levels {
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprintf(w, "slimfaas_queue_disk_free_bytes 5.24288e+08\nslimfaas_queue_disk_level %d\n"+
					"slimfaas_queue_disk_shortfall_bytes 3.126e+09\n", level)
				if i > 0 || !c.isForming {
					fmt.Fprintln(w, "slimfaas_queue_term 1")
				}
			}))
			t.Cleanup(node.Close)
			s.plan.ports[queueName(i)] = map[string]int{"admin": node.Listener.Addr().(*net.TCPAddr).Port}
		}
		isLogged := false
		for range 5 { // the warning must not repeat, and a scrape may time out
			isLogged = s.checkDiskAtStart(t.Context(), isLogged)
		}
		if (cause != nil) != c.wantAbort || (!c.wantAbort && (strings.Count(log.String(), "\n") == 1) != c.wantWarning) {
			t.Errorf("%s: aborted with %v, and logged %q", name, cause, log.String())
		}
		for _, want := range []string{"/state/queue-", "has only 500 MiB free", "Free at least 3.0 GiB more"} {
			if got := fmt.Sprint(cause, log.String()); isLogged && !strings.Contains(got, want) {
				t.Errorf("%s: %q lacks %q", name, got, want)
			}
		}
	}
}
