package faults

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/docpage"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// readKEDAQueries returns the query of each ScaledObject in the autoscaling guide, by name.
func readKEDAQueries(t *testing.T) map[string]string {
	t.Helper()
	queries := map[string]string{}
	for _, example := range docpage.Blocks(t, "../../docs/guides/autoscaling.md", "### KEDA", "yaml") {
		var scaledObject struct {
			Metadata struct{ Name string }
			Spec     struct {
				Triggers []struct{ Metadata struct{ Query string } }
			}
		}
		_, text, _ := strings.Cut(example, "\n---\n")
		harness.Must(t, yaml.Unmarshal([]byte(text), &scaledObject))
		queries[scaledObject.Metadata.Name] = scaledObject.Spec.Triggers[0].Metadata.Query
	}
	return queries
}

// KEDA stops a function whose query is 0, so a call must count in each of its states, and only once.
func TestKEDAQueriesCountEveryCall(t *testing.T) {
	harness.IdleParallel(t)
	harness.RequirePrometheusTool(t, "prometheus")
	queries := readKEDAQueries(t)
	mayStart, mayRespond := filepath.Join(t.TempDir(), "start"), filepath.Join(t.TempDir(), "respond")
	env := map[string]string{"START_UNTIL": mayStart}
	c := cluster.Start(t, cluster.Options{
		Edges: 2,
		Functions: harness.NewRecords(t).FunctionsYAML(
			harness.Function{Name: "api", Env: env}, harness.Function{Name: "mailer", Env: env}),
	})
	p := startPrometheus(t, c)
	waitFor := func(query, comparison string) {
		t.Helper()
		condition := fmt.Sprintf("(%s) %s", query, comparison)
		c.Eventually(testkit.Deadline, condition, func() error { return p.checkHasData(condition) })
	}
	call := func(edge int, path string, header http.Header, want int) {
		status, body, err := c.Do(edge, http.MethodPost, path+"?until="+mayRespond, header, nil)
		if err := harness.CheckStatus(status, want, body, err); err != nil {
			t.Errorf("POST %s: %v", path, err)
		}
	}
	waitFor("count(up == 1)", "== 6")
	waitFor(queries["api"], "== 0")
	waitFor(queries["mailer"], "== 0")

	var callers sync.WaitGroup
	defer callers.Wait()
	for edge := range 2 {
		callers.Go(func() { call(edge, "/function/api/", nil, http.StatusOK) })
		call(edge, "/async-function/mailer/", nil, http.StatusAccepted)
	}
	waitFor(queries["api"], "== 2 and sum(slimfaas_edge_parked) == 2")
	waitFor(queries["mailer"], "== 2 and min(slimfaas_function_queue_ready_items{function='mailer'}) == 2")

	harness.Must(t, os.WriteFile(mayStart, nil, 0o600))
	waitFor(queries["api"], "== 2 and sum(slimfaas_edge_parked) == 0")
	waitFor(queries["mailer"], "== 2 and max(slimfaas_function_queue_in_flight_items) > 0")

	harness.Must(t, os.WriteFile(mayRespond, nil, 0o600))
	callers.Wait()
	waitFor(queries["mailer"], "== 0")

	// A short call falls between two scrapes, and a delayed call is neither ready nor running.
	waitFor("sum(slimfaas_edge_calls_total{function='api'})", "== 2")
	call(0, "/function/api/", nil, http.StatusOK)
	call(0, "/async-function/mailer/", http.Header{"Slimfaas-Delay": {"1h"}}, http.StatusAccepted)
	waitFor(queries["api"], "> 0 and sum(slimfaas_edge_in_flight) == 0")
	waitFor(queries["mailer"], "== 1")
}
