package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// nullableFields are the response fields that may be null. Each is a single optional value or the time of
// something that has not happened yet. (Edges in /cluster is null only if the queue cannot list the edges.)
var nullableFields = []string{
	"At", "NextTryAt", "StartedAt", "FinishedAt", "LastStatus", "LastError", "Request", "Answer",
	"NextTryInMs", "LastActiveAgoMs", "QueueReadAgoMs", "Override", "TimeZone", "NextExecutionTimestamp",
}

// findUnexpectedNulls returns the paths of the null fields in a JSON value that are not in nullableFields.
func findUnexpectedNulls(value any, jsonPath string) (nullPaths []string) {
	switch v := value.(type) {
	case nil:
		if field := jsonPath[strings.LastIndexByte(jsonPath, '.')+1:]; !slices.Contains(nullableFields, field) {
			nullPaths = append(nullPaths, jsonPath)
		}
	case map[string]any:
		for key, field := range v {
			nullPaths = append(nullPaths, findUnexpectedNulls(field, jsonPath+"."+key)...)
		}
	case []any:
		for _, item := range v {
			nullPaths = append(nullPaths, findUnexpectedNulls(item, jsonPath)...)
		}
	}
	return nullPaths
}

// checkEmptyListsAreNotNull checks that empty lists are encoded as [] and never as null, because clients
// iterate over them. The function and the job must not have been used yet, so that their lists are empty.
func checkEmptyListsAreNotNull(t *testing.T, c *cluster.Cluster, function, job string) {
	t.Helper()
	checkNoNulls := func(source string, text []byte) {
		t.Helper()
		var value any
		if err := json.Unmarshal(text, &value); err != nil {
			t.Errorf("decoding the JSON of %s: %v in %.300s", source, err, text)
			return
		}
		if nulls := findUnexpectedNulls(value, ""); len(nulls) > 0 {
			t.Errorf("%s: %v are null in %s", source, nulls, text)
		}
	}
	for _, path := range []string{
		"/", "/status-functions", "/status-function/" + function, "/explain/" + function, "/activity/" + function,
		"/cluster", "/dead-letters/" + function, "/async-calls?function=" + function,
		"/async-calls?state=Dead&function=" + function,
		"/jobs/status", "/job/" + job, "/job-schedules/" + job, "/explain/job/" + job, "/debug/store",
	} {
		status, respBody, err := doWhenAvailable(c, 0, http.MethodGet, path, nil)
		if err := harness.CheckStatus(status, http.StatusOK, respBody, err); err != nil {
			t.Errorf("status of GET %s: %v", path, err)
			continue
		}
		checkNoNulls("GET "+path, respBody)
	}
	scaleBody := []byte(`{"Replicas":0,"ForSeconds":1}`)
	status, respBody, err := c.Do(0, http.MethodPut, "/scale/"+function, harness.JSONHeader, scaleBody)
	if err := harness.CheckStatus(status, http.StatusOK, respBody, err); err != nil {
		t.Errorf("PUT /scale: %v", err)
	} else {
		checkNoNulls("PUT /scale/"+function, respBody)
	}
	apiFlag := fmt.Sprintf("--api=127.0.0.1:%d", c.Ports()["queue-0"]["api"])
	backup := filepath.Join(t.TempDir(), "backup")
	for _, command := range [][]string{
		{"queue", "status", apiFlag, "--json"}, {"queue", "members", apiFlag, "--json"}, {"queue", "backup", apiFlag, backup},
		{"queue", "inspect", "--json", backup},
		{"slimfaas", "ls", "--json"}, {"slimfaas", "calls", function, "--json"},
		{"slimfaas", "dead-letters", "list", "--json"},
		{"slimfaas", "jobs", "--json"},
	} {
		cmd := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), command[0]), command[1:]...)
		cmd.Env = append(c.Env(), "SLIMFAAS_URL="+c.URL(0), "QUEUE_SECRETS_DIR="+filepath.Join(c.State, "secrets"))
		out, err := cmd.Output()
		if err != nil {
			t.Errorf("command %q failed: %v", command, err)
		} else if command[1] != "backup" {
			checkNoNulls(strings.Join(command, " "), out)
		}
	}
}
