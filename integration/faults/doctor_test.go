package faults

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// runSlimfaas runs the slimfaas command against edge 0, and returns its standard output and exit status.
func runSlimfaas(t *testing.T, c *cluster.Cluster, args ...string) (out string, status int) {
	command := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), args...)
	command.Env = append(c.Env(), "SLIMFAAS_URL="+c.URL(0))
	stdout, _ := command.Output() // the caller checks the exit status
	return string(stdout), command.ProcessState.ExitCode()
}

// waitForDoctor waits until `slimfaas doctor` exits with wantStatus and reports exactly the given findings. A
// finding is a problem's kind followed by its function, if any, or "incomplete" followed by a check's name. The
// machine's disk may really be filling, so that is ignored.
func waitForDoctor(t *testing.T, c *cluster.Cluster, wantStatus int, wantFindings ...string) {
	t.Helper()
	slices.Sort(wantFindings)
	c.Eventually(time.Minute, fmt.Sprintf("doctor reports %q", wantFindings), func() error {
		out, status := runSlimfaas(t, c, "doctor", "--json", "--ignore", "disk-filling")
		var report struct {
			Checks []struct {
				Name, Status string
				Problems     []struct{ Kind, Function string }
			}
		}
		if err := json.Unmarshal([]byte(out), &report); err != nil {
			return fmt.Errorf("decoding %q: %w", out, err)
		}
		var findings []string
		for _, check := range report.Checks {
			if check.Status == "incomplete" {
				findings = append(findings, "incomplete "+check.Name)
			}
			for _, problem := range check.Problems {
				findings = append(findings, strings.TrimSpace(problem.Kind+" "+problem.Function))
			}
		}
		slices.Sort(findings)
		if status != wantStatus || !slices.Equal(findings, wantFindings) {
			return fmt.Errorf("exit status %d, findings %q:\n%s", status, findings, out)
		}
		return nil
	})
	if testing.Verbose() {
		out, _ := runSlimfaas(t, c, "doctor")
		t.Log("\n" + out)
	}
}

// waitForDoctorToSay waits until `slimfaas doctor` fails and prints all the texts.
func waitForDoctorToSay(t *testing.T, c *cluster.Cluster, texts ...string) {
	t.Helper()
	c.Eventually(testkit.Deadline, fmt.Sprintf("doctor says %q", texts), func() error {
		_, err := checkDoctorSays(t, c, texts...)
		return err
	})
}

// checkDoctorSays returns an error unless `slimfaas doctor` fails and prints all the texts. report is its output on
// one line.
func checkDoctorSays(t *testing.T, c *cluster.Cluster, texts ...string) (report string, err error) {
	t.Helper()
	out, status := runSlimfaas(t, c, "doctor")
	report = strings.Join(strings.Fields(out), " ")
	for _, text := range texts {
		if status != 1 || !strings.Contains(report, text) {
			return "", fmt.Errorf("exit status %d, want 1 and %q in:\n%s", status, text, out)
		}
	}
	t.Log("\n" + out)
	return report, nil
}

// TestDoctorFollowsALaptopStack starts with a healthy stack whose unsafe settings are no problem on loopback,
// and then causes one fault after another.
func TestDoctorFollowsALaptopStack(t *testing.T) {
	harness.LimitedParallel(t)
	demo := filepath.Join(cluster.Bin(), "demo-function")
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		NoRestart: true,
		Env: []string{
			"EDGE_PUBLIC_ADDRESS=127.0.0.1:0", "EDGE_DATA_VISIBILITY=Public", "EDGE_WORKERS_OPEN=true",
			"SLIMFAAS_LOCAL_TLS=true",
		},
		Functions: fmt.Sprintf("  shop:\n    command: [%q]\n    annotations: {SlimFaas/Function: \"true\"}\n", demo),
	})
	waitForDoctor(t, c, 0)

	// The edge examines the first request of a connection for forwarding headers. One that names only loopback is no
	// problem, because functions pass it on.
	header := http.Header{"X-Forwarded-For": {"127.0.0.1"}, "Connection": {"close"}}
	c.Eventually(time.Minute, "doctor names the certificates' expiry and the unsafe settings", func() error {
		if _, _, err := c.Do(0, http.MethodGet, "/status-functions", header, nil); err != nil {
			return err
		}
		out, _ := runSlimfaas(t, c, "doctor")
		if !strings.Contains(out, "valid until") ||
			!strings.Contains(out, "public data, open workers, no API keys, no trusted proxy") {
			return fmt.Errorf("%w: %s", harness.ErrConditionNotMet, out)
		}
		return nil
	})

	status, body, err := c.Do(0, http.MethodPost, "/async-function/shop/status/400", nil, nil)
	harness.Must(t, harness.CheckStatus(status, http.StatusAccepted, body, err))
	waitForDoctor(t, c, 1, "dead-letters shop")
	if out, status := runSlimfaas(t, c, "dead-letters", "purge", "shop", "--all"); status != 0 {
		t.Fatalf("purging: exit status %d: %s", status, out)
	}
	waitForDoctor(t, c, 0)

	c.Kill("queue-0")
	waitForDoctor(t, c, 1, "no-leader", "no-scaler", "incomplete versions", "incomplete functions",
		"incomplete async calls", "incomplete schedules", "incomplete annotations", "incomplete disk", "incomplete clocks",
		"incomplete certificates", "incomplete permissions", "incomplete security")
}

// TestDoctorFindsMisconfigurations plants the faults that can exist from the start. The second edge has the
// expired certificate and the wrong clock, so they must be found over the bus.
func TestDoctorFindsMisconfigurations(t *testing.T) {
	harness.LimitedParallel(t)
	ca, err := tlsconf.NewAuthority(time.Hour)
	harness.Must(t, err)
	certDir := t.TempDir()
	harness.Must(t, ca.Write(certDir, nil, time.Now().Add(-time.Hour), "example.test"))
	skewedEdge := cluster.WithShiftedClock(t, filepath.Join(cluster.Bin(), "edge"), time.Minute)
	// The trusted proxy makes the edges count as reachable from other machines.
	env := []string{
		"EDGE_PUBLIC_ADDRESS=127.0.0.1:0", "EDGE_TRUSTED_PROXIES=192.0.2.1/32", "EDGE_DATA_VISIBILITY=Public",
		"EDGE_WORKERS_OPEN=true",
	}
	want := []string{
		"crashing frail", "broken invalid", "ignored-annotation misspelt", "clock-skew", "certificate-expired",
		"public-data", "open-workers", "no-api-keys",
	}
	var disk syscall.Statfs_t
	harness.Must(t, syscall.Statfs(certDir, &disk))
	if disk.Blocks-disk.Bfree > disk.Blocks/50 { // the lowest limit is 1%, which an almost empty disk does not reach
		env, want = append(env, "QUEUE_DISK_REFUSE_PERCENT=1"), append(want, "disk-full")
	}
	c := cluster.Start(t, cluster.Options{
		Queues:  1,
		Edges:   2,
		Scalers: 2,
		Env:     env,
		Prelude: map[string]string{"edge": fmt.Sprintf(`[ "$EDGE_NAME" = edge-1 ] && `+
			`EDGE_TLS_CERT_FILE='%[1]s/tls.crt' EDGE_TLS_KEY_FILE='%[1]s/tls.key' exec '%[2]s' "$@"`, certDir, skewedEdge)},
		Functions: fmt.Sprintf(`  frail:
    command: [%[1]q, fail, no-database]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "1"}
  invalid:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: many}
  misspelt:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicaMin: "1"}
`, filepath.Join(cluster.Bin(), "demo-function")),
	})
	waitForDoctor(t, c, 1, want...)

	// The checks that doctor adds must not reach ls or the metrics.
	ls, _ := runSlimfaas(t, c, "ls")
	_, metrics, err := c.Get(0, "/metrics")
	harness.Must(t, err)
	for kind, text := range map[string]string{
		"no-api-keys": "API key", "certificate-expired": "certificate", "ignored-annotation": "not applied",
	} {
		if strings.Contains(ls, text) || strings.Contains(string(metrics), `kind="`+kind) {
			t.Errorf("ls or the metrics report %s:\n%s", kind, ls)
		}
	}
}
