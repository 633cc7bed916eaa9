package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestWorkerIsReachableThroughEveryEdge connects a worker to one edge through the Service. The other edge
// must reach that edge without a configured peer address, and pass certificate verification.
func TestWorkerIsReachableThroughEveryEdge(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	t.Parallel()
	ensureInstalled(t)
	// As a function's replica, the worker is an internal caller and needs no key.
	applyManifest(t, strings.Replace(functionManifest("Deployment", "dials-in", "ReplicasMin", "1"),
		"readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 10}",
		"args: [--ws-mode, --function-name, dialled]", 1))
	t.Cleanup(func() { kubectl(t, "delete", "deployment", "dials-in", "-n", namespace, "--wait=false") })
	urls := edgeURLs(t)
	if len(urls) < 2 {
		t.Fatalf("the edges are %v", urls)
	}
	for _, edgeURL := range urls {
		eventually(t, time.Minute, "the worker responds through "+edgeURL, func() error {
			status, body := curl(t, nil, edgeURL+"/function/dialled/", "-d", "10")
			if status != "200" || !strings.Contains(body, `"fibonacci":55`) {
				return fmt.Errorf("%s %s", status, body)
			}
			return nil
		})
	}
	status, body, header, err := sendRequest(http.MethodPost, "/async-function/dialled/", nil, "10")
	if err != nil || status != http.StatusAccepted {
		t.Fatalf("an async call: %d %s %v", status, body, err)
	}
	eventually(t, time.Minute, "the async call has succeeded", func() error {
		_, body, _, err := sendRequest(http.MethodGet, "/async-calls/"+header.Get("SlimFaas-Element-Id"), nil, "")
		if err != nil || !strings.Contains(body, "Succeeded") {
			return fmt.Errorf("%s %w", body, err)
		}
		return nil
	})
}
