package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

var (
	metricNamePattern = regexp.MustCompile(`\b(slimfaas_|http_request)[a-z0-9_]+\b`)
	// notMetricPattern matches names that only look like metrics: release files, and the Python package for workers.
	notMetricPattern = regexp.MustCompile(`^slimfaas_((linux|darwin|windows)_|client$)`)
	// scrapedNamePattern matches the name of a sample or of its family, which differ for histograms and summaries.
	scrapedNamePattern = regexp.MustCompile(`(?m)^(?:# TYPE )?(\w+)`)
	scrapedTypePattern = regexp.MustCompile(`(?m)^# TYPE ((?:slimfaas_|http_request)\w+) (\w+)$`)
)

// kubernetesOnlyMetrics have no series in a local stack.
var kubernetesOnlyMetrics = []string{
	"slimfaas_scaler_orchestrator_lists_total", "slimfaas_scaler_orchestrator_listingtotal",
}

// triggerOnlyMetrics exist only in the scaler, for the queries of scaling triggers.
var triggerOnlyMetrics = []string{"slimfaas_function_calls_total", "slimfaas_function_call_seconds_total"}

// An alert on a series that no program exposes would never fire.
func TestMetricsReferencedByRulesAndDocsExist(t *testing.T) {
	parallelAfterSharedCluster(t)
	missing := findMetricReferences(t)
	for _, name := range kubernetesOnlyMetrics {
		delete(missing, name)
	}
	c := startStackWithEveryMetric(t)
	for _, name := range triggerOnlyMetrics {
		c.Eventually(30*time.Second, "a query finds "+name, func() error {
			query := fmt.Appendf(nil, `{"query":"count(%s)","deployment":"counted"}`, name)
			status, body, err := c.Do(0, http.MethodPost, "/debug/promql/eval", nil, query)
			var result struct{ Value float64 }
			if err != nil || json.Unmarshal(body, &result) != nil || result.Value == 0 {
				return fmt.Errorf("%d %s, %w", status, body, err)
			}
			return nil
		})
		delete(missing, name)
	}
	c.Eventually(time.Minute, "every metric has been scraped", func() error {
		for _, program := range append(c.Queues(), "edge-0", "scaler-0") {
			text, err := scrape(c, program)
			if err != nil {
				return fmt.Errorf("scraping %s: %w", program, err)
			}
			for _, match := range scrapedNamePattern.FindAllStringSubmatch(text, -1) {
				maps.DeleteFunc(missing, func(name, _ string) bool {
					isPrefix := strings.HasSuffix(name, "_") // as in slimfaas_raft_log_*
					return name == match[1] || (isPrefix && strings.HasPrefix(match[1], name))
				})
			}
		}
		if len(missing) > 0 {
			return fmt.Errorf("no program exposes %v; correct the name, or extend startStackWithEveryMetric", missing)
		}
		return nil
	})
	checkDocumentedMetricTypes(t, c)
}

// checkDocumentedMetricTypes compares the types on the reference page with those that the programs expose.
func checkDocumentedMetricTypes(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/metrics.md")
	harness.Must(t, err)
	for _, program := range append(c.Queues(), "edge-0", "scaler-0") {
		text, err := scrape(c, program)
		harness.Must(t, err)
		for _, match := range scrapedTypePattern.FindAllStringSubmatch(text, -1) {
			if row := fmt.Sprintf("| `%s` | %s |", match[1], match[2]); !strings.Contains(string(page), row) {
				t.Errorf("%s exposes the %s %s, but the reference has no row %q", program, match[2], match[1], row)
			}
		}
	}
}

func scrape(c *cluster.Cluster, program string) (string, error) {
	response, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", c.Ports()[program]["admin"]))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), harness.CheckStatus(response.StatusCode, http.StatusOK, body, err)
}

// findMetricReferences maps each metric that the alerts, Grafana or the user pages name to a file that does so.
func findMetricReferences(t *testing.T) map[string]string {
	t.Helper()
	pathByMetric := map[string]string{}
	for _, pattern := range []string{
		"deploy/prometheus/*.yaml", "deploy/grafana/*.json", "README.md", "docs/*.md", "docs/*/*.md",
	} {
		paths, err := filepath.Glob("../../" + pattern)
		if len(paths) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		for _, path := range paths {
			if filepath.Base(filepath.Dir(path)) == "development" {
				continue // its examples invent metrics
			}
			text, err := os.ReadFile(path)
			harness.Must(t, err)
			for _, name := range metricNamePattern.FindAllString(string(text), -1) {
				if !notMetricPattern.MatchString(name) {
					pathByMetric[name] = path
				}
			}
		}
	}
	return pathByMetric
}

// startStackWithEveryMetric starts a stack, and uses each feature whose metrics have no series until then.
func startStackWithEveryMetric(t *testing.T) *cluster.Cluster {
	t.Helper()
	source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/broken" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprintln(w, "jobs 2")
	}))
	t.Cleanup(source.Close)
	scaleRule := func(path string) string {
		return fmt.Sprintf(`{"ReplicaMax":1,"ScrapeIntervalMilliseconds":1000,"Sources":[{"Name":"s","Url":%q}],
			"Triggers":[{"Source":"s","Query":"jobs","Threshold":1}]}`, source.URL+path)
	}
	records := harness.NewRecords(t)
	port := cluster.ReservePortRange(t, 2)
	tcpFunctions := tcpEchoYAML(records, "database", port, 0, "") +
		tcpEchoYAML(records, "stuck", port+1, time.Hour, `SlimFaas/Configuration: '{"DefaultSync":{"HttpTimeout":1}}'`)
	c := cluster.Start(t, cluster.Options{
		Env: []string{fmt.Sprintf("EDGE_LISTEN_PORTS=%d-%d", port, port+1), "SLIMFAAS_LOCAL_TLS=true"},
		Functions: tcpFunctions + records.FunctionsYAML(
			harness.Function{Name: "shop", Annotations: map[string]string{"SubscribeStream": "orders"}},
			harness.Function{Name: "scaled", Annotations: map[string]string{"ReplicasMin": "1", "Scale": scaleRule("/")}},
			harness.Function{
				Name: "counted",
				Annotations: map[string]string{
					"ReplicasMin": "1", "Schedules": `[{"Schedule": "0 3 1 1 *", "Path": "/"}]`,
					"Scale": `{"ReplicaMax":1,"ScrapeIntervalMilliseconds":1000,"Triggers":[{"Threshold":1,"Query":"sum(` +
						strings.Join(triggerOnlyMetrics, " + ") + `)"}]}`,
				},
			},
			harness.Function{
				Name: "busy",
				Annotations: map[string]string{
					"ReplicasMin": "1", "Scale": scaleRule("/broken"), "Configuration": `{"DefaultAsync":{"HttpTimeout":1}}`,
				},
			},
			harness.Function{
				Name:        "unready",
				Annotations: map[string]string{"ReplicasMin": "1"},
				Env:         harness.NewHold(t).StartEnv(),
			},
		),
		Extra: `jobs:
  report:
    command: ["true"]
    annotations: {SlimFaas/Job: "true", SlimFaas/Schedules: '[{"Schedule": "0 3 1 1 *"}]'}
`,
	})
	harness.StreamClient{T: t, Cluster: c, Stream: "orders"}.WaitForSubscribers("shop")
	client := harness.HostClient{T: t, Cluster: c, Host: "localhost"}
	client.Expect(http.StatusOK, "GET /function/shop/")
	client.Expect(http.StatusAccepted, "POST /publish-stream/orders")
	for range 3 { // these calls stall the function's queue
		client.Expect(http.StatusAccepted, "POST /async-function/busy/?status=503")
	}
	jobs := harness.JobClient{T: t, Cluster: c}
	jobs.WaitForJob("report")
	jobs.StartRun("report", `{}`)
	for i := range 2 { // one connection stays open, and the other is dropped
		c.Eventually(30*time.Second, "the TCP port is open", func() error {
			conn, err := dialEdgePort(t, port+i)
			if err == nil {
				t.Cleanup(func() { _ = conn.Close() })
			}
			return err
		})
	}
	return c
}

// This test runs the alert rules on synthetic series with promtool. Time is simulated, so it can check that
// each alert fires within two scrapes of its fault.
func TestEachAlertFiresOnlyForItsFault(t *testing.T) {
	parallelAfterSharedCluster(t)
	promtool := exec.CommandContext(t.Context(), harness.RequirePrometheusTool(t, "promtool"), "test", "rules",
		"../../deploy/prometheus/slimfaas-rules.test.yaml")
	if out, err := promtool.CombinedOutput(); err != nil {
		t.Errorf("promtool test rules failed: %v\n%s", err, out)
	}
}
