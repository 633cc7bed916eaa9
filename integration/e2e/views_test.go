package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/api/stats"
)

// TestViews checks what the command line and the statistics show of jobs, streams, logs and waiting calls.
func TestViews(t *testing.T) {
	parallelAfterSharedCluster(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  api:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
  billing:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/SubscribeStream: orders}
  mailer:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
  store:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
  ticker:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
`, filepath.Join(cluster.Bin(), "demo-function")),
		Extra: `jobs:
  report:
    command: [sh, -c, 'exit $0']
    backoffLimit: 0
    annotations: {SlimFaas/Job: "true", SlimFaas/Schedules: '[{"Schedule": "0 3 1 1 *", "TimeZone": "Europe/Paris"}]'}
  backup:
    command: [echo, done]
    annotations: {SlimFaas/Job: "true", SlimFaas/DependsOn: "store,typo,processes:db"}
`,
	})
	for name, run := range map[string]func(*testing.T, *cluster.Cluster, harness.CLI){
		"job results": testJobResults, "messages": testShowMessages, "unread stream": testUnreadStream,
		"merged logs": testMergedLogs, "stream latency": testStreamIsNotLatency, "backlog": testPostponedBacklog,
		"unknown dependency": testUnknownJobDependency,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, c.With(t), harness.NewCLI(t, c))
		})
	}
}

func expectPattern(t *testing.T, text, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(text) {
		t.Errorf("no match for %s in:\n%s", pattern, text)
	}
}

func newCommand(ctx context.Context, cli harness.CLI, commandLine string) *exec.Cmd {
	command := exec.CommandContext(ctx, filepath.Join(cluster.Bin(), "slimfaas"), strings.Fields(commandLine)...)
	command.Dir = cli.Dir
	return command
}

// followCommand starts a command. awaitLine reads its output up to a line that matches a pattern, and returns the
// lines before that.
func followCommand(t *testing.T, cli harness.CLI, commandLine string) (awaitLine func(pattern string) []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	command := newCommand(ctx, cli, commandLine)
	out, err := command.StdoutPipe()
	harness.Must(t, err)
	command.Stderr = command.Stdout
	harness.Must(t, command.Start())
	t.Cleanup(func() {
		cancel()
		_ = command.Wait()
	})
	lines := bufio.NewScanner(out)
	return func(pattern string) (skipped []string) {
		t.Helper()
		for want := regexp.MustCompile(pattern); lines.Scan(); skipped = append(skipped, lines.Text()) {
			if want.MatchString(lines.Text()) {
				return skipped
			}
		}
		t.Fatalf("%s: no match for %s in %q", commandLine, pattern, skipped)
		return nil
	}
}

func testJobResults(t *testing.T, c *cluster.Cluster, cli harness.CLI) {
	harness.JobClient{T: t, Cluster: c}.WaitForJob("report")
	const schedule = `0 3 1 1 \* \(Europe/Paris\)`
	cli.Run("run report 3 --wait", 1, "exit code 3")
	expectPattern(t, cli.Run("jobs", 0, ""), `report +\w+ +0 +0 +`+schedule+` +in \w+ +Failed \w+ ago +\d+m?s`)
	cli.Run("run report 3 --wait", 1, "exit code 3")
	cli.Run("jobs", 0, "failed 2 times in a row")
	expectPattern(t, cli.Run("jobs report", 0, ""), `Failed .* ago +\d+m?s +.*3`)
	expectPattern(t, awaitOutput(t, cli, "explain job/report", "slimfaas logs job/report"),
		schedule+`, next run in \w+\s+Last run: +Failed \w+ ago, after .*\s+Error: +failed 2 times in a row`)
	awaitOutput(t, cli, "explain job/report --json", `"ConsecutiveFailures": 2`)
	cli.Run("explain report", 1, "slimfaas explain job/report")
	cli.Run("run report 0 --wait", 0, "")
	expectPattern(t, cli.Run("jobs", 0, ""), `report +\w+ +0 +0 +`+schedule+` +in \w+ +Succeeded`)
}

func testUnknownJobDependency(t *testing.T, c *cluster.Cluster, cli harness.CLI) {
	harness.JobClient{T: t, Cluster: c}.WaitForJob("backup")
	cli.Run("run backup --wait", 0, "done")
	if out := cli.Run("explain job/backup", 0, "DependsOn lists typo,"); strings.Count(out, "DependsOn lists") != 1 {
		t.Errorf("want only one name to be unknown:\n%s", out)
	}
}

func testShowMessages(t *testing.T, c *cluster.Cluster, cli harness.CLI) {
	orders := harness.StreamClient{T: t, Cluster: c, Stream: "orders"}
	orders.WaitForSubscribers("billing")
	cli.Run("streams show orders", 0, "No messages found.")
	large := strings.Repeat("€", 1<<20)
	for _, body := range []string{"old", "a\n\x1b[2Jb", "\xff", "", large} {
		status, response, err := c.Do(0, http.MethodPost, "/publish-stream/orders/events", nil, []byte(body))
		harness.Must(t, harness.CheckStatus(status, http.StatusAccepted, response, err))
	}
	expectPattern(t, cli.Run("streams show orders --tail 4", 0, ""),
		`^\S+Z  \w+2  a\\n\\x1b\[2Jb\n.*\(binary, 1 byte\)\n.*\(empty\)\n.* €{341}… \(3145728 bytes\)$`)
	if body := cli.Run("streams show orders "+orders.Metadata().LatestMessageID, 0, ""); body != large {
		t.Errorf("the body has %d bytes, want %d", len(body), len(large))
	}
	awaitLine := followCommand(t, cli, "streams show orders --follow --tail 1 --json")
	awaitLine("€")
	id := cli.Run("streams publish orders /events -d paid", 0, "")
	if skipped := awaitLine(id + `.*"Preview":"paid"`); len(skipped) > 0 {
		t.Errorf("repeated messages: %q", skipped)
	}
	cli.Run("streams show", 2, "missing stream name")
	cli.Run("streams show orders --tail 501", 2, "from 0 to 500")
	cli.Run("streams show ordersx", 1, "did you mean orders?")
	orders.WaitForStatus(http.MethodGet, "/messages?tail=x", http.StatusBadRequest)
	cli.Run("streams publish show", 0, "")
	cli.Run("streams show", 0, "SUBSCRIBER") // a stream with the name of a subcommand stays reachable
}

func testUnreadStream(t *testing.T, c *cluster.Cluster, cli harness.CLI) {
	harness.StreamClient{T: t, Cluster: c, Stream: "orders"}.WaitForSubscribers("billing")
	const hint = `Did the publisher mean "orders"?`
	id := cli.Run("streams publish order -d lost", 0, hint)
	cli.Run("streams show order", 0, "lost")
	cli.Run("streams show order "+id, 0, "lost")
	cli.Run("streams", 0, hint)
	awaitNote := func(want bool) {
		c.Eventually(20*time.Second, fmt.Sprint("doctor has a note: ", want), func() error {
			// A slow start in another subtest makes doctor fail for a moment.
			out, err := newCommand(t.Context(), cli, "doctor --ignore disk-filling,no-api-keys").Output()
			if err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			if strings.Contains(string(out), hint) != want {
				return fmt.Errorf("it prints %s", out)
			}
			return nil
		})
	}
	awaitNote(true)
	harness.StreamClient{T: t, Cluster: c, Stream: "order"}.WaitForStatus(http.MethodGet, "/messages", http.StatusOK)
	awaitNote(false)
}

func testMergedLogs(t *testing.T, _ *cluster.Cluster, cli harness.CLI) {
	cli.Run("call billing", 0, "Hello")
	awaitLine := followCommand(t, cli, "logs --all --follow")
	awaitLine(`^billing \| fn-billing-0 \| listening`)
	expectPattern(t, cli.Run("logs --functions api,billing", 0, ""), `^(billing \| .*\n?)+$`)
	cli.Run("call api", 0, "Hello")
	awaitLine(`^api     \| fn-api-0 \| listening`)
	cli.Run("logs --all", 0, "api     | listening")
	cli.Run("logs api billing", 1, "--functions api,billing")
	cli.Run("logs --functions api billing", 2, "separated by commas")
	cli.Run("logs --functions api,biling", 1, "did you mean billing?")
}

func awaitHistory(c *cluster.Cluster, function string, isComplete func(stats.History) bool) (h stats.History) {
	c.Eventually(30*time.Second, "the history of "+function, func() error {
		if h = harness.ReadStats[stats.History](c, "/history/"+function+"?step=600"); !isComplete(h) {
			return fmt.Errorf("it is %+v", h)
		}
		return nil
	})
	return h
}

func expectMetricLine(t *testing.T, c *cluster.Cluster, pattern string) {
	t.Helper()
	_, metrics, err := c.Get(0, "/metrics")
	harness.Must(t, err)
	expectPattern(t, string(metrics), pattern)
}

func testStreamIsNotLatency(t *testing.T, c *cluster.Cluster, _ harness.CLI) {
	var untilHeaders time.Duration
	for range 2 { // a cold start, and a call that the event loop serves
		startedAt := time.Now()
		response, err := http.Get(c.URL(0) + "/function/ticker/stream?ms=100")
		harness.Must(t, err)
		untilHeaders += time.Since(startedAt)
		_, err = io.CopyN(io.Discard, response.Body, 300)
		harness.Must(t, err)
		response.Body.Close()
	}
	total := awaitHistory(c, "ticker", func(h stats.History) bool { return h.Total.Calls == 2 }).Total
	if 2*total.CallMs > 1000*untilHeaders.Seconds() || total.Errors > 0 {
		t.Errorf("two streams whose headers took %v are counted as %+v", untilHeaders, total)
	}
	expectMetricLine(t, c, `slimfaas_edge_calls_total{code="2xx",function="ticker",kind="sync"} 2\n`)
	const latencySum = `slimfaas_edge_call_seconds_sum{function="ticker",kind="sync"}`
	got := harness.MetricAt(fmt.Sprint("127.0.0.1:", c.Ports()["edge-0"]["admin"]), latencySum)
	if got <= 0 || got > untilHeaders.Seconds() {
		t.Errorf("%s = %v, want more than 0 and at most the %v until the headers", latencySum, got, untilHeaders)
	}
}

func testPostponedBacklog(t *testing.T, c *cluster.Cluster, cli harness.CLI) {
	for range 3 {
		cli.Run("call mailer /status/503 --async", 0, "")
	}
	h := awaitHistory(c, "mailer", func(h stats.History) bool { return h.Total.Calls > 2 && slices.Max(h.Backlog) == 3 })
	if out := cli.Run("ls mailer", 0, ""); h.Total.Errors > 0 || strings.Contains(out, "fail") {
		t.Errorf("postponed calls count as %d errors:\n%s", h.Total.Errors, out)
	}
	expectMetricLine(t, c, `slimfaas_edge_calls_total{code="5xx",function="mailer",kind="async"} [1-9]`)
}
