package httpserver

import (
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// countingCloser counts the calls of Close.
type countingCloser struct{ closeCount atomic.Int32 }

func (c *countingCloser) Close() error {
	c.closeCount.Add(1)
	return nil
}

func TestConnResourceEndsWithItsConnection(t *testing.T) {
	t.Parallel()
	for _, useHTTP2 := range []bool{false, true} {
		resources := make(chan io.Closer, 1)
		url, _, _ := startServer(t, Options{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			resources <- ConnResource(r, func() io.Closer { return &countingCloser{} })
			if r.URL.Path == "/hijack" {
				c, _, _ := http.NewResponseController(w).Hijack()
				_, _ = io.WriteString(c, "HTTP/1.1 204 No Content\r\n\r\n")
				t.Cleanup(func() { _ = c.Close() })
			}
		})}, time.Second)
		get := func(client *http.Client, path string) *countingCloser {
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			if path == "/hijack" { // only an upgrade can be hijacked on the fast path
				request.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"test"}}
			}
			resp, err := client.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			return (<-resources).(*countingCloser)
		}
		client, otherClient := newClient(t, useHTTP2), newClient(t, false)
		resource, otherResource := get(client, "/"), get(otherClient, "/")
		if get(client, "/") != resource || resource == otherResource || resource.closeCount.Load() != 0 {
			t.Fatalf("HTTP/2 %t: each connection must keep one open resource", useHTTP2)
		}
		testkit.Eventually(t, 20*time.Second, "the resource is closed with its connection", func() bool {
			client.CloseIdleConnections()
			return resource.closeCount.Load() == 1
		})
		if otherResource.closeCount.Load() != 0 || get(otherClient, "/hijack").closeCount.Load() != 1 {
			t.Error("the other resource must be closed when its connection is hijacked")
		}
	}
}
