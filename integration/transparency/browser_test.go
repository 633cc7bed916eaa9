package transparency

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// uploadServers are shell commands that run in testdata/servers. gunicorn's default worker reads one request at a time.
var uploadServers = map[string]string{
	"node":     `exec node upload.js`,
	"gunicorn": `PYTHONDONTWRITEBYTECODE=1 exec gunicorn --bind "127.0.0.1:$PORT" upload`,
}

// TestBrowserUploads lets Chromium upload 20 files over HTTP/2 to a sleeping server.
func TestBrowserUploads(t *testing.T) {
	if !isFullSize {
		t.Skip("it runs with SLIMFAAS_FULL=1, and needs chromium, node and gunicorn")
	}
	const maxOverhead = 2 * time.Second
	testdata, err := filepath.Abs("testdata/servers")
	harness.Must(t, err)
	fx := newFixture(t)
	for name, command := range uploadServers {
		t.Run(name, func(t *testing.T) {
			script := fmt.Sprintf("cd '%s' && %s", testdata, command)
			port := cluster.ReservePortRange(t, 1)
			directURL := fmt.Sprint("http://127.0.0.1:", port)
			startedAt := time.Now()
			startProcess(t, "env", fmt.Sprint("PORT=", port), "sh", "-c", script)
			testkit.Eventually(t, 30*time.Second, name+" responds", func() bool {
				response, err := cluster.Client.Get(directURL)
				return err == nil && response.Body.Close() == nil
			})
			coldStart := time.Since(startedAt)
			direct := uploadWithChromium(t, directURL)

			c := cluster.Start(t, cluster.Options{
				Queues:    1,
				Programs:  basePrograms,
				Functions: fmt.Sprintf("  app:\n    command: [sh, -c, %q]\n", script),
				Env: []string{
					"EDGE_PUBLIC_ADDRESS=127.0.0.1:0", "EDGE_TLS_CERT_FILE=" + fx.tlsFile, "EDGE_TLS_KEY_FILE=" + fx.tlsFile,
				},
			})
			harness.WaitForReplicas(c, "app", harness.Exactly(0))
			through := uploadWithChromium(t, strings.Replace(c.URL(0), "http:", "https:", 1)+"/function/app/")
			t.Logf("direct %v, cold start %v, through the edge %v", direct, coldStart, through)
			testkit.CheckDuration(t, "overhead of the edge", through-direct-coldStart, maxOverhead)
		})
	}
}

// uploadWithChromium returns how long the uploads of upload.html took, by the browser's clock.
func uploadWithChromium(t *testing.T, url string) time.Duration {
	type report struct {
		Milliseconds float64
		Results      []string
	}
	reports := make(chan report, 1)
	mux := http.NewServeMux()
	mux.Handle("GET /", http.FileServer(http.Dir("testdata/clients")))
	mux.HandleFunc("POST /report", func(_ http.ResponseWriter, r *http.Request) {
		var got report
		_ = json.NewDecoder(r.Body).Decode(&got)
		reports <- got
	})
	page := httptest.NewServer(mux)
	defer page.Close()
	defer startChromium(t, page.URL+"/upload.html?to="+url)()
	select {
	case got := <-reports:
		if !slices.Equal(got.Results, slices.Repeat([]string{"200 3000000"}, 20)) {
			t.Errorf("uploads to %s: %.40q", url, got.Results)
		}
		return time.Duration(got.Milliseconds) * time.Millisecond
	case <-time.After(3 * time.Minute):
		t.Fatalf("the uploads to %s have not ended after three minutes", url)
		return 0
	}
}
