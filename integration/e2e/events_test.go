package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// eventResult is one entry of the delivery report that a publisher can request.
type eventResult struct {
	Function, Replica, Error string
	Status, Tries            int
	DurationMs               float64
}

func TestPublishReachesEachReplicaOnce(t *testing.T) {
	noRetry := `{"DefaultPublish":{"TimeoutRetries":[]}}`
	hangingServer := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" {
			<-r.Context().Done()
		}
	}))
	t.Cleanup(hangingServer.Close)
	runOnSharedCluster(t, []harness.Function{
		{
			Name: "one", Annotations: map[string]string{
				"ReplicasMin": "2", "SubscribeEvents": "Public:reload,Private:secret,s3:ObjectCreated:Put,hang",
			},
		},
		{
			Name: "two", Annotations: map[string]string{
				"ReplicasMin": "2", "SubscribeEvents": "reload,fail", "Configuration": noRetry,
			},
		},
		{Name: "hanging", DebugURL: hangingServer.URL, Annotations: map[string]string{
			"ReplicasMin": "1", "SubscribeEvents": "hang",
			"Configuration": `{"DefaultPublish":{"HttpTimeout":3,"TimeoutRetries":[]}}`,
		}},
		{Name: "asleep", Annotations: map[string]string{"SubscribeEvents": "reload,lonely"}},
	}, func(c *cluster.Cluster, rec harness.Records) {
		harness.WaitForReadyReplicas(c, "one", 2)
		harness.WaitForReadyReplicas(c, "two", 2)
		harness.WaitForReadyReplicas(c, "hanging", 1)

		status, body, err := c.Do(0, http.MethodPost, "/publish-event/reload/hello?x=1", http.Header{"X-Mine": {"kept"}},
			[]byte(`{"a":1}`))
		if err := harness.CheckStatus(status, 204, body, err); err != nil {
			t.Fatal(err)
		}
		for _, f := range []string{"one", "two"} {
			var replicas []string
			for _, record := range rec.Requests(t, f) {
				replicas = append(replicas, record.Replica)
				if record.Method != "POST" || record.URI != "/hello?x=1" || record.Body != `{"a":1}` {
					t.Errorf(`%s received %s %s %s, want POST /hello?x=1 {"a":1}`, f, record.Method, record.URI, record.Body)
				}
				if got := record.Header.Get("X-Mine"); got != "kept" {
					t.Errorf(`%s received X-Mine: %q, want "kept"`, f, got)
				}
			}
			slices.Sort(replicas)
			if !slices.Equal(replicas, []string{"0", "1"}) {
				t.Errorf("%s was called on replicas %v, want each once", f, replicas)
			}
		}
		if n := len(rec.Requests(t, "asleep")); n != 0 {
			t.Errorf("a sleeping subscriber got %d calls", n)
		}

		t.Run("every method (C5)", func(t *testing.T) {
			for _, m := range []string{"GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS"} {
				for _, path := range []string{"/publish-event/reload", "/publish-event/reload/a/b"} {
					status, body, err := c.Do(0, m, path, nil, nil)
					if err := harness.CheckStatus(status, 204, body, err); err != nil {
						t.Errorf("publishing with %s %s: %v", m, path, err)
					}
				}
			}
		})
		t.Run("colons are part of the event name", func(t *testing.T) {
			requestsBefore := len(rec.Requests(t, "one"))
			status, body, err := c.Do(0, "POST", "/publish-event/s3:ObjectCreated:Put", nil, nil)
			if err := harness.CheckStatus(status, 204, body, err); err != nil {
				t.Error(err)
			}
			if got := len(rec.Requests(t, "one")) - requestsBefore; got != 2 {
				t.Errorf("%d replicas got it, want 2", got)
			}
			harness.ExpectProblem(t, c, "POST", "/publish-event/ObjectCreated:Put", nil, nil, 404)
		})
		t.Run("no subscriber is 404 (C4)", func(t *testing.T) {
			harness.ExpectProblem(t, c, "POST", "/publish-event/toto/hello", nil, nil, 404)
			harness.ExpectProblem(t, c, "POST", "/publish-event/Reload/hello", nil, nil, 404) // exact, case-sensitive
		})
		t.Run("sleeping subscribers get nothing (C7)", func(t *testing.T) {
			status, body, err := c.Do(0, "POST", "/publish-event/lonely", nil, nil)
			if err := harness.CheckStatus(status, 204, body, err); err != nil {
				t.Error(err)
			}
			if n := c.Replicas("asleep"); n != 0 {
				t.Errorf("an event woke the function")
			}
		})
		t.Run("the report lists failed deliveries", func(t *testing.T) {
			status, body, err := c.Do(0, "POST", "/publish-event/fail/x?status=418",
				http.Header{"Prefer": {"return=representation"}}, nil)
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				t.Fatal(err)
			}
			var report []eventResult
			if err := json.Unmarshal(body, &report); err != nil || len(report) != 2 {
				t.Fatalf("delivery report = %s, %v, want JSON with 2 lines", body, err)
			}
			for _, r := range report {
				if r.Function != "two" || r.Status != 418 || r.Tries != 1 || !strings.HasPrefix(r.Replica, "fn-two-") {
					t.Errorf("line of the report = %+v, want the status 418 after 1 attempt, from a replica of two", r)
				}
			}
		})
		t.Run("a hanging subscriber does not delay the others", func(t *testing.T) {
			requestsBefore := len(rec.Requests(t, "one"))
			reportBody := make(chan []byte, 1)
			go func() {
				_, body, _ := c.Do(0, "POST", "/publish-event/hang/slow?ms=5000",
					http.Header{"Prefer": {"return=representation"}}, nil)
				reportBody <- body
			}()
			c.Eventually(2*time.Second, "the others got theirs at once", func() error {
				if n := len(rec.Requests(t, "one")) - requestsBefore; n != 2 {
					return fmt.Errorf("%d", n)
				}
				return nil
			})
			var report []eventResult
			body := <-reportBody
			if err := json.Unmarshal(body, &report); err != nil || len(report) != 3 {
				t.Fatalf("delivery report = %s, %v, want JSON with 3 lines", body, err)
			}
			for _, r := range report {
				if ok := r.Status == 200; ok != (r.Function == "one") { // its calls outlast the timeout of "hanging"
					t.Errorf(`line of the report = %+v, want the status 200 for the function "one" and for no other`, r)
				}
			}
		})
	})
}
