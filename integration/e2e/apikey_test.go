package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// ciAPIKey is the secret of the API key named "ci".
const ciAPIKey = "key-of-the-ci-0123456789"

// writeKeysFile writes an API keys file that contains ciAPIKey, and returns its path.
func writeKeysFile(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(file, []byte("ci "+ciAPIKey+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

var apiKeyFunctions = []harness.Function{
	{Name: "keyed", Annotations: map[string]string{"RequireKey": "ci"}},
	{Name: "doorless"},
}

// testAPIKeys checks that external callers need an API key where the function requires one, and that the
// edge's index page and `edge ls` list the functions.
func testAPIKeys(t *testing.T, c *cluster.Cluster, rec harness.Records, externalIP string) {
	t.Helper()
	if status, _, body := harness.GetRoot(t, c.URL(0), nil); status != 200 || !strings.Contains(body, `"Name":"keyed"`) {
		t.Errorf("GET / as JSON: %d %s", status, body)
	}
	if status, respHeader, body := harness.GetRoot(t, c.URL(0), http.Header{"Accept": {"text/html"}}); status != 200 ||
		!strings.HasPrefix(respHeader.Get("Content-Type"), "text/html") || !strings.Contains(body, "<td>keyed") {
		t.Errorf("GET / as a page: %d %s", status, body)
	}
	if out, err := harness.RunEdgeClient(t, c.URL(0), "", "ls"); err != nil || !strings.Contains(out, "keyed") {
		t.Errorf("edge ls: %v %s", err, out)
	}
	if out, err := harness.RunEdgeClient(t, c.URL(0), "", "call", "keyed", "/from/inside"); err != nil {
		t.Errorf("an internal caller needs a key: %v %s", err, out)
	}
	url := fmt.Sprintf("http://%s:%d", externalIP, c.Ports()["edge-0"]["public"])
	for _, args := range [][]string{
		{"call", "keyed", "/x"}, {"call", "keyed", "/x", "--async", "-d", "b"}, {"wake", "doorless"},
	} {
		if out, err := harness.RunEdgeClient(t, url, "", args...); err == nil || !strings.Contains(out, "401") {
			t.Errorf("edge %v without a key: %v %s", args, err, out)
		}
		if out, err := harness.RunEdgeClient(t, url, "another-key-0123456789", args...); err == nil ||
			!strings.Contains(out, "401") {
			t.Errorf("edge %v with another key: %v %s", args, err, out)
		}
		if out, err := harness.RunEdgeClient(t, url, ciAPIKey, args...); err != nil {
			t.Errorf("edge %v with the key: %v %s", args, err, out)
		}
	}
	if out, err := harness.RunEdgeClient(t, url, "", "call", "doorless", "/x"); err != nil {
		t.Errorf("a function that asks for no key: %v %s", err, out)
	}
	c.Eventually(20*time.Second, "the async call is delivered", func() error {
		if n := len(rec.Requests(t, "keyed")); n < 3 {
			return fmt.Errorf("%d calls", n)
		}
		return nil
	})
	for _, r := range rec.Requests(t, "keyed") {
		for name, values := range r.Header {
			if strings.Contains(strings.Join(values, " "), ciAPIKey) {
				t.Errorf("the function saw the key in %s", name)
			}
		}
	}
}
