package e2e

import (
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// All paths under a function's own host name go to the function, including those of SlimFaas's API, and its
// visibility rules apply there too. An invalid host name in the list does not affect the others.
func TestHostAnnotationRoutesAllPathsToFunction(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{Name: "hosted", Annotations: map[string]string{
			"Host": "app.example.com,single", "PathsStartWithVisibility": "Private:/admin",
		}},
	}, func(c *cluster.Cluster, rec harness.Records) {
		url := c.URL(0)
		expectGetStatus := func(host, path string, wantStatus int) {
			t.Helper()
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Host = host
			req.Header.Set("X-Forwarded-Prefix", "/forged")
			res, err := cluster.Client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			_ = res.Body.Close()
			if res.StatusCode != wantStatus {
				t.Errorf("%s%s: %d, want %d", host, path, res.StatusCode, wantStatus)
			}
		}
		expectLastRequest := func(uri, prefix string) {
			t.Helper()
			requests := rec.Requests(t, "hosted")
			if len(requests) == 0 {
				t.Fatalf("the function got no request for %s", uri)
			}
			if r := requests[len(requests)-1]; r.URI != uri || r.Header.Get("X-Forwarded-Prefix") != prefix {
				t.Errorf("the function saw %s with prefix %q, want %s with %q",
					r.URI, r.Header.Get("X-Forwarded-Prefix"), uri, prefix)
			}
		}
		expectGetStatus("app.example.com", "/any//path%20?x=1", 200)
		expectLastRequest("/any//path%20?x=1", "/")
		expectGetStatus("App.Example.com.:5000", "/metrics", 200)
		expectLastRequest("/metrics", "/")
		expectGetStatus("app.example.com", "/function/other/x", 200)
		expectLastRequest("/function/other/x", "/")
		expectGetStatus("www.example.com", "/function/hosted/y", 404)
		expectGetStatus("localhost", "/function/hosted/y", 200)
		expectLastRequest("/y", "/function/hosted")
		expectGetStatus("www.example.com", "/any", 404)
		if externalIP := cluster.ExternalAddress(t); externalIP != "" { // needs a non-loopback address
			url = fmt.Sprintf("http://%s:%d", externalIP, c.Ports()["edge-0"]["public"])
			expectGetStatus("app.example.com", "/admin/x", 404)
			expectGetStatus("app.example.com", "/adm", 200)
		}
	})
}

// The requests alternate on one connection and repeat, so that neither the fast path nor the event loop may reuse the
// function that an earlier request selected.
func TestPathsUnderAHostSelectTheFunction(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{Name: "shop-web", Annotations: map[string]string{"Host": "paths.example.com"}},
		{Name: "shop-api", Annotations: map[string]string{"Host": "paths.example.com/api,api-only.example.com/api"}},
	}, func(c *cluster.Cluster, rec harness.Records) {
		client := &http.Client{Transport: &http.Transport{MaxConnsPerHost: 1}}
		defer client.CloseIdleConnections()
		for _, step := range []struct{ host, path, function string }{
			{"paths.example.com", "/api/a?x=1", "shop-api"}, {"paths.example.com", "/apiary", "shop-web"},
			{"paths.example.com", "/api", "shop-api"}, {"paths.example.com", "/api/../b", "shop-web"},
			{"paths.example.com", "//API/c", "shop-api"}, {"paths.example.com", "/?/api", "shop-web"},
			{"api-only.example.com", "/api/d", "shop-api"}, {"api-only.example.com", "/", ""},
			{"api-only.example.com", "/function/shop-web/", ""},
		} {
			const repeats = 20
			wantStatus, countBefore := http.StatusNotFound, 0
			if step.function != "" {
				wantStatus, countBefore = http.StatusOK, len(rec.Requests(t, step.function))
			}
			for range repeats {
				req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.URL(0)+step.path, nil)
				if err != nil {
					t.Fatal(err)
				}
				req.Host = step.host
				res, err := client.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				_, _ = io.Copy(io.Discard, res.Body)
				_ = res.Body.Close()
				if res.StatusCode != wantStatus {
					t.Fatalf("%s%s: %d, want %d", step.host, step.path, res.StatusCode, wantStatus)
				}
			}
			if step.function == "" {
				continue
			}
			requests := rec.Requests(t, step.function)[countBefore:]
			if len(requests) != repeats {
				t.Errorf("%s%s: %s received %+v, want %d requests", step.host, step.path, step.function, requests, repeats)
			} else if got := requests[repeats-1].URI; got != step.path {
				t.Errorf("%s%s: %s received the URI %s, want %s", step.host, step.path, step.function, got, step.path)
			}
		}
	})
}
