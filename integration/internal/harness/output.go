package harness

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// CheckOutputIsRestricted waits until an operator sees the marker that a failing function has printed. It then sends
// every documented GET request to both listeners, and checks that neither an external caller nor a web page sees it.
func CheckOutputIsRestricted(t *testing.T, publicURL, operatorURL, function, marker string) {
	t.Helper()
	var document struct{ Paths map[string]map[string]any }
	const documentPath = "../../docs/reference/openapi.json"
	text, err := os.ReadFile(documentPath)
	if errors.Is(err, fs.ErrNotExist) {
		text, err = os.ReadFile("../" + documentPath) // kube/e2e lies one level deeper than the other suites
	}
	if err != nil || json.Unmarshal(text, &document) != nil || len(document.Paths) == 0 {
		t.Fatalf("reading the OpenAPI document: %v", err)
	}
	paths := []string{"/?troubles", "/?troubles&checks"}
	for path, operations := range document.Paths {
		if operations["get"] != nil && path != "/wake-functions" { // that would disturb other tests
			path = regexp.MustCompile(`\{\w+Id}`).ReplaceAllString(path, "0199a0c4-0000-7000-8000-000000000000")
			paths = append(paths, regexp.MustCompile(`\{\w+}`).ReplaceAllString(path, function))
		}
	}
	// The edge gives no permissions to a request under an unknown host name, wherever it comes from.
	external := http.Header{"Host": {"visitor.example.org"}}
	page := http.Header{"User-Agent": {"Mozilla/5.0"}, "Origin": {"https://other.example"}, "Sec-Fetch-Site": {"cross-site"}}
	for _, path := range []string{"/", "/explain/" + function} {
		testkit.Eventually(t, 2*testkit.Deadline, "an operator sees the output in "+path, func() bool {
			return strings.Contains(getBeginning(t, operatorURL+path, nil), marker)
		})
	}
	for _, path := range paths {
		for _, url := range []string{publicURL + path, operatorURL + path} {
			for _, header := range []http.Header{external, page} {
				if response := getBeginning(t, url, header); strings.Contains(response, marker) {
					t.Errorf("GET %s with %v has the replica's output: %s", url, header, response)
				}
			}
		}
		if response := getBeginning(t, operatorURL+path, nil); path == "/metrics" && strings.Contains(response, marker) {
			t.Errorf("a metric has the replica's output: %s", response)
		}
	}
}

// getBeginning returns the header and body of a response, or only the first event of an event stream.
func getBeginning(t *testing.T, url string, header http.Header) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	maps.Copy(request.Header, header)
	request.Header.Set("Prefer", "wait=0")
	request.Host = header.Get("Host")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatalf("GET %s: %v", url, err)
	}
	defer response.Body.Close()
	text := fmt.Sprintln(response.Header)
	for lines := bufio.NewReader(response.Body); ; {
		line, err := lines.ReadString('\n')
		text += line
		if err != nil || strings.HasPrefix(line, "data:") {
			return text
		}
	}
}
