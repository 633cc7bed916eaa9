package faults

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/child"
	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const alertRulesFile = "../../deploy/prometheus/slimfaas-rules.yaml"

// prometheus is a Prometheus server that scrapes a stack.
type prometheus struct {
	t     *testing.T
	stack *cluster.Cluster
	url   string
}

// startPrometheus starts Prometheus with our laptop configuration and alert rules. It scrapes every second
// instead of every 15, and alerts that normally take minutes fire after seconds.
func startPrometheus(t *testing.T, c *cluster.Cluster) *prometheus {
	t.Helper()
	program, dir := harness.RequirePrometheusTool(t, "prometheus"), t.TempDir()
	copyWithReplacements := func(name, sourcePath string, replacements ...string) {
		text, err := os.ReadFile(sourcePath)
		if err != nil {
			t.Fatal(err)
		}
		replacedText := strings.NewReplacer(replacements...).Replace(string(text))
		for i := 0; i < len(replacements); i += 2 {
			if !strings.Contains(string(text), replacements[i]) {
				t.Fatalf("%s has no %q any more", sourcePath, replacements[i])
			}
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(replacedText), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	copyWithReplacements("slimfaas-rules.yaml", alertRulesFile, "for: 10s", "for: 1s", "> 120", "> 2", "> 300", "> 5",
		"> 3600", "> 1")
	copyWithReplacements("prometheus.yaml", "../../deploy/prometheus/laptop.yaml", "15s", "1s",
		"../../.slimfaas/local", c.State)
	address := testkit.FreeAddresses(t, 1)[0]
	cmd := exec.Command(program, "--config.file="+filepath.Join(dir, "prometheus.yaml"),
		"--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+address)
	cmd.SysProcAttr = child.Attr(syscall.SIGKILL)
	var log bytes.Buffer // read once the process has ended
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("Prometheus said:\n%s", log.Bytes()[max(0, log.Len()-3000):])
		}
	})
	return &prometheus{t: t, stack: c, url: "http://" + address}
}

// get calls the Prometheus API and decodes the result into data.
func (p *prometheus) get(path string, data any) error {
	res, err := http.Get(p.url + "/api/v1/" + path)
	if err != nil {
		return fmt.Errorf("querying Prometheus: %w", err)
	}
	defer res.Body.Close()
	resp := struct {
		Error string
		Data  any
	}{Data: data}
	if err := json.NewDecoder(res.Body).Decode(&resp); err != nil {
		return fmt.Errorf("decoding the response of Prometheus: %w", err)
	}
	if resp.Error != "" {
		return errors.New(resp.Error)
	}
	return nil
}

// query returns the labels of the series that match a query.
func (p *prometheus) query(query string) ([]map[string]string, error) {
	var data struct {
		Result []struct{ Metric map[string]string }
	}
	if err := p.get("query?query="+url.QueryEscape(query), &data); err != nil {
		return nil, fmt.Errorf("%s: %w", query, err)
	}
	var series []map[string]string
	for _, r := range data.Result {
		series = append(series, r.Metric)
	}
	return series, nil
}

// checkHasData returns an error if a query matches no series.
func (p *prometheus) checkHasData(query string) error {
	series, err := p.query(query)
	if err == nil && len(series) == 0 {
		err = fmt.Errorf("%s has no data", query)
	}
	return err
}

// ruleQuery returns the expression of an alert.
func (p *prometheus) ruleQuery(alert string) string {
	p.t.Helper()
	var data struct {
		Groups []struct {
			Rules []struct{ Name, Query string }
		}
	}
	harness.Must(p.t, p.get("rules", &data))
	for _, rule := range data.Groups[0].Rules {
		if rule.Name == alert {
			return rule.Query
		}
	}
	p.t.Fatalf("there is no rule %s", alert)
	return ""
}

// expectNoAlerts waits until no alert is pending or firing. It ignores the disk, which may really be full.
func (p *prometheus) expectNoAlerts(when string) {
	p.t.Helper()
	p.stack.Eventually(testkit.Deadline, "no alert "+when, func() error {
		return p.checkHasData(`absent(ALERTS{alertname!~"SlimFaasDisk.*"})`)
	})
}

// waitForAlert waits until an alert fires and its description ends in the suggested command. alert is the
// alert's name, followed by a space and the function's name if it has one.
func (p *prometheus) waitForAlert(alert, command string) {
	p.t.Helper()
	start := time.Now()
	p.stack.Eventually(30*time.Second, alert+" fires", func() error {
		var data struct {
			Alerts []struct {
				State               string
				Labels, Annotations map[string]string
			}
		}
		if err := p.get("alerts", &data); err != nil {
			return err
		}
		firing := map[string]string{}
		for _, a := range data.Alerts {
			if a.State == "firing" {
				firing[strings.TrimSuffix(a.Labels["alertname"]+" "+a.Labels["function"], " ")] = a.Annotations["description"]
			}
		}
		if !strings.HasSuffix(firing[alert], ": "+command) {
			return fmt.Errorf("firing alerts: %v", firing)
		}
		return nil
	})
	p.t.Logf("%s fired after %.1f s", alert, time.Since(start).Seconds())
}

// requiredQueries returns the queries of the Grafana dashboard and the series used by the alerts, each mapped
// to its panel or file. Dashboard variables are set to match everything, and the fallback to 0 for missing
// data is removed.
func requiredQueries(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile("../../deploy/grafana/slimfaas.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	sourceByQuery := map[string]string{}
	variableReplacer := strings.NewReplacer("$namespace", ".*", "$function", ".*", "$__rate_interval", "20s",
		" or vector(0)", "")
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			sourceByQuery[variableReplacer.Replace(target.Expr)] = p.Title
		}
	}
	if len(sourceByQuery) < 20 {
		t.Errorf("the Grafana dashboard has only %d queries", len(sourceByQuery))
	}
	text, err = os.ReadFile(alertRulesFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, series := range regexp.MustCompile(`\bslimfaas_\w+`).FindAllString(string(text), -1) {
		sourceByQuery[series] = alertRulesFile
	}
	return sourceByQuery
}

// This test runs a stack under a real Prometheus. No alert may fire at first. Then it causes one fault after
// another and expects the matching alert.
func TestGrafanaQueriesHaveDataAndAlertsFire(t *testing.T) {
	harness.LimitedParallel(t)
	harness.RequirePrometheusTool(t, "prometheus")
	rec := harness.NewRecords(t)
	const job = `jobs:
  report:
    command: [echo, hello]
    annotations: {SlimFaas/Job: "true"}
  nightly:
    command: ["false"]
    annotations: {SlimFaas/Job: "true"}
`
	env := []string{"QUEUE_MAX_IDEMPOTENCY_KEYS=2", "SLIMFAAS_LOCAL_TLS=true"} // with TLS for the certificates' gauges
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		NoRestart: true,
		Env:       env,
		Extra:     job,
		Functions: rec.FunctionsYAML(
			harness.Function{
				Name: "works",
				Annotations: map[string]string{
					"SubscribeEvents": "Public:news", "Configuration": `{"DefaultAsync":{"TimeoutRetries":[]}}`,
					"Schedules": `[{"Schedule":"0 0 1 1 *","Path":"/"}]`,
				},
			},
			harness.Function{Name: "busy", Annotations: map[string]string{"Configuration": `{"DefaultAsync":{"HttpTimeout":2}}`}},
			harness.Function{Name: "slow", Env: map[string]string{"START_DELAY_MS": "3600000"}},
			harness.Function{
				Name:            "stuck",
				Env:             map[string]string{"START_DELAY_MS": "3600000"},
				HealthCheckYAML: "path: /health, startupTimeoutSeconds: 3",
				Annotations: map[string]string{
					"SubscribeStream": "orders", "StreamMaxAge": "1s",
				},
			},
		),
	})
	p := startPrometheus(t, c)
	jobs := harness.JobClient{T: t, Cluster: c}
	jobs.WaitForJob("report")
	jobs.StartRun("report", `{}`)
	if status := jobs.Do(http.MethodPost, "/job-schedules/report", `{"Schedule":"0 0 1 1 *"}`, nil); status/100 != 2 {
		t.Fatalf("creating a schedule: %d", status)
	}
	call := func(method, path string, want int) error {
		status, body, err := c.Do(0, method, path, nil, nil)
		if err := harness.CheckStatus(status, want, body, err); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		return nil
	}
	sendTraffic := func(status int) error {
		harness.Sleep(200 * time.Millisecond)
		return errors.Join(
			call("GET", fmt.Sprintf("/function/works/sync?status=%d", status), status),
			call("POST", fmt.Sprintf("/async-function/works/async?status=%d", status), 202),
			call("POST", "/publish-event/news/today", 204))
	}

	c.Eventually(time.Minute, "all three programs were scraped successfully for eight seconds", func() error {
		if err := sendTraffic(200); err != nil {
			return err
		}
		return p.checkHasData(`count(min_over_time(up[8s]) == 1 and count_over_time(up[8s]) >= 7) == 3`)
	})
	// Ignore disk alerts, because the machine's disk may really be full.
	firing, err := p.query(`count_over_time(ALERTS{alertstate="firing",alertname!~"SlimFaasDisk.*"}[5s])`)
	if err != nil || len(firing) > 0 {
		t.Errorf("alerts fire without a fault: %v (%v)", firing, err)
	}

	c.Eventually(10*time.Second, "calls that fail, and one that waits", func() error {
		return errors.Join(sendTraffic(500), call("POST", "/async-function/slow/", 202),
			call("POST", "/async-function/stuck/", 202))
	})
	for range 5 {
		harness.Must(t, call("POST", "/async-function/busy/?status=429", 202))
	}
	p.waitForAlert("SlimFaasQueueStalled busy", "slimfaas doctor")
	p.waitForAlert("SlimFaasDeadLetters works", "slimfaas dead-letters list works")
	p.waitForAlert("SlimFaasFunctionDoesNotStart stuck", "slimfaas explain stuck")
	p.waitForAlert("SlimFaasCallsWait stuck", "slimfaas explain stuck")
	c.Eventually(testkit.Deadline, "a start within its timeout passes the threshold without an alert", func() error {
		return p.checkHasData(`slimfaas_scaler_function_unready_seconds{function="slow"} > 5 unless on (function) ` +
			`count_over_time(ALERTS{alertname="SlimFaasFunctionDoesNotStart"}[1h])`)
	})
	harness.Must(t, call("POST", "/publish-stream/orders", 202))
	p.waitForAlert("SlimFaasStreamMessagesExpired stuck", "slimfaas streams ls orders")
	cron, since := harness.ScheduleDueNow()
	schedule := fmt.Sprintf(`{"Schedule":%q,"Since":%q,"BackoffLimit":0}`, cron, since)
	if status := jobs.Do(http.MethodPost, "/job-schedules/nightly", schedule, nil); status/100 != 2 {
		t.Fatalf("creating a schedule: %d", status)
	}
	p.waitForAlert("SlimFaasScheduleFails", "slimfaas jobs nightly")
	for _, key := range []string{"fits", "refused"} {
		_, _, err := c.Do(0, http.MethodPost, "/async-function/works/", http.Header{"Idempotency-Key": {key}}, nil)
		harness.Must(t, err)
	}
	p.waitForAlert("SlimFaasQueueFull works", "slimfaas doctor")

	queriesWithoutData := requiredQueries(t)
	c.Eventually(30*time.Second, "every Grafana query and every series used by an alert has data", func() error {
		errs := []error{sendTraffic(500)}
		for query, source := range queriesWithoutData {
			if err := p.checkHasData(query); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", source, err))
			} else {
				delete(queriesWithoutData, query)
			}
		}
		return errors.Join(errs...)
	})

	c.Kill("scaler-0")
	p.waitForAlert("SlimFaasNoScalerLeads", "slimfaas logs scaler")
	c.Signal("edge-0", syscall.SIGSTOP)
	p.waitForAlert("SlimFaasNoEdge", "slimfaas logs edge")
	c.Signal("edge-0", syscall.SIGCONT)
	c.Kill("queue-0")
	p.waitForAlert("SlimFaasNoMajority", "slimfaas cluster")
	c.Kill("edge-0")
	p.waitForAlert("SlimFaasSilent", "slimfaas cluster")
}

func TestErrorRateShowsFirstFailure(t *testing.T) {
	harness.LimitedParallel(t)
	harness.RequirePrometheusTool(t, "prometheus")
	functions := harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "shop"})
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: functions})
	p := startPrometheus(t, c)
	c.Eventually(time.Minute, "the function's counters have a rate", func() error {
		return p.checkHasData(`rate(slimfaas_edge_calls_total[20s])`)
	})
	var errorRate string
	for query, panel := range requiredQueries(t) {
		if panel == "Error rate by function" {
			errorRate = query
		}
	}
	lines, err := p.query(errorRate)
	harness.Must(t, err)
	if len(lines) != 0 {
		t.Errorf("lines of the panel before any error = %v, want none", lines)
	}
	status, body, err := c.Do(0, http.MethodGet, "/function/shop/?status=500", nil, nil)
	harness.Must(t, harness.CheckStatus(status, http.StatusInternalServerError, body, err))
	c.Eventually(testkit.Deadline, "the panel shows an error", func() error { return p.checkHasData(errorRate + " > 0") })
}

func TestDiskAlertsFollowCappedReserve(t *testing.T) {
	harness.LimitedParallel(t)
	harness.RequirePrometheusTool(t, "prometheus")
	disk := mountLargeDisk(t)
	leaveFree(t, disk, 20<<30)
	c := cluster.Start(t, cluster.Options{State: filepath.Join(disk, "state"), Queues: 1})
	p := startPrometheus(t, c)
	c.Eventually(testkit.Deadline, "several scrapes of a mostly full disk, and no disk alert", func() error {
		return p.checkHasData(`count_over_time(slimfaas_queue_disk_used_ratio[1h]) > 3 ` +
			`unless on () count_over_time(ALERTS{alertname=~"SlimFaasDisk.*"}[1h])`)
	})
	leaveFree(t, disk, 4<<30)
	p.waitForAlert("SlimFaasDiskFills", "slimfaas calls")
}

// TestDiskAlertsFire fills the disk of a real queue node.
func TestDiskAlertsFire(t *testing.T) {
	harness.LimitedParallel(t)
	harness.RequirePrometheusTool(t, "prometheus")
	c := cluster.Start(t, cluster.Options{State: mountNodeDisks(t, 256)})
	p := startPrometheus(t, c)
	fillDisk(t, nodeDir(c, "queue-0"), 80)
	p.waitForAlert("SlimFaasDiskFills", "slimfaas calls")
	fillDisk(t, nodeDir(c, "queue-0"), 87)
	p.waitForAlert("SlimFaasDiskFull", "slimfaas calls")
}
