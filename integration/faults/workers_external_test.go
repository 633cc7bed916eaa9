package faults

import (
	"encoding/json"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// eventReportLine is one line of the report that a publisher can ask for.
type eventReportLine struct {
	Function, Error string
	Status          int
}

// publish publishes an event as an internal caller and returns the delivery report.
func publish(
	w harness.WorkerCluster, edge int, path string, header http.Header, body []byte,
) (report []eventReportLine) {
	w.T.Helper()
	requestHeader := http.Header{"Prefer": {"return=representation"}}
	maps.Copy(requestHeader, header)
	status, _, respBody, err := w.Cluster.Send(edge, http.MethodPost, "/publish-event/"+path, requestHeader, body)
	if err != nil || status != http.StatusOK || json.Unmarshal(respBody, &report) != nil {
		w.T.Fatalf("publishing %s at edge %d: %d %.300s %v", path, edge, status, respBody, err)
	}
	return report
}

func TestExternalWorkersGetOnlyPublicEventsWithoutCredentials(t *testing.T) {
	harness.LimitedParallel(t)
	keysFile := filepath.Join(t.TempDir(), "keys")
	harness.Must(t, os.WriteFile(keysFile, []byte("partner "+harness.PartnerAPIKey+"\n"), 0o600))
	w := harness.WorkerCluster{
		T: t,
		Cluster: cluster.Start(t, cluster.Options{
			Queues:    1,
			Edges:     2,
			Functions: "  {}",
			Env: []string{
				"EDGE_WORKERS_OPEN=true", "EDGE_INTERNAL_CIDRS=127.0.0.1",
				"EDGE_API_KEYS_FILE=" + keysFile, "EDGE_WORKERS=partner=billing",
			},
		}),
	}
	workers := []struct {
		name, query, visibility                string
		dialsFromInternalIP, treatedAsExternal bool
		events                                 chan dialin.Call
	}{
		{name: "inside", visibility: "Private", dialsFromInternalIP: true},
		{name: "billing", visibility: "Private", query: "?key=" + harness.PartnerAPIKey},
		{name: "asks-private", visibility: "Private", treatedAsExternal: true},
		{name: "asks-public", visibility: "Public", treatedAsExternal: true},
		{name: "not-listed", visibility: "Public", query: "?key=" + harness.PartnerAPIKey, treatedAsExternal: true},
	}
	calls := make(chan dialin.Call, 10)
	for i := range workers {
		worker, url := &workers[i], w.WorkerURL(0)+workers[i].query
		worker.events = make(chan dialin.Call, 20)
		config := dialin.Config{
			URL:           func() string { return url },
			Name:          worker.name,
			Configuration: `{"subscribeEvents":["news",{"name":"paid","visibility":"` + worker.visibility + `"}]}`,
			Event:         func(c dialin.Call) { worker.events <- c },
			Async:         func(c dialin.Call) int { calls <- c; return 200 },
		}
		if !worker.dialsFromInternalIP {
			config.From = harness.ExternalIP
		}
		w.StartWorker(config)
	}
	header := http.Header{
		"Authorization": {"Bearer secret"}, "Cookie": {"session=secret"}, "X-Order": {"7"},
		"Slimfaas-Forward-Credentials": {"true"}, "Slimfaas-Event-Public": {"true"},
	}
	for edge := range 2 { // the workers' own edge, and another one
		for _, body := range [][]byte{[]byte("small"), make([]byte, 100_000)} {
			for _, event := range []string{"paid", "news"} {
				var reportedRecipients, wantRecipients []string
				for _, line := range publish(w, edge, event+"/", header, body) {
					reportedRecipients = append(reportedRecipients, line.Function+line.Error)
				}
				for _, worker := range workers {
					if worker.treatedAsExternal && event == "paid" {
						continue // if it does get the event, a later check fails
					}
					wantRecipients = append(wantRecipients, worker.name)
					got := harness.Receive(t, worker.events)
					credentialHeaderCount := len(got.Headers["Authorization"]) + len(got.Headers["Cookie"])
					if got.EventName != event || (credentialHeaderCount == 0) != worker.treatedAsExternal ||
						got.Headers["X-Order"] == nil {
						t.Errorf("edge %d, %s: %s got %s with %v", edge, event, worker.name, got.EventName, got.Headers)
					}
				}
				slices.Sort(wantRecipients)
				if !slices.Equal(reportedRecipients, wantRecipients) {
					t.Errorf("edge %d, %s: the report has %q, want %q", edge, event, reportedRecipients, wantRecipients)
				}
			}
		}
		status, _, err := w.Cluster.Do(edge, http.MethodPost, "/async-function/asks-public/", header, nil)
		if status != http.StatusAccepted {
			t.Fatalf("edge %d: POST /async-function/asks-public/ = %d, %v, want 202", edge, status, err)
		}
		if got := harness.Receive(t, calls); !slices.Equal(got.Headers["Authorization"], header["Authorization"]) {
			t.Errorf("edge %d: a call to the worker's own name has %v", edge, got.Headers)
		}
	}
	waitForLog(w.Cluster, "edge-0", "an external worker gets no private events")
}
