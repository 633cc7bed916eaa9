package harness

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// HostClient sends requests to the first edge under one host name. With a dotted name, it is an external caller.
type HostClient struct {
	T       *testing.T
	Cluster *cluster.Cluster
	Host    string
}

// Expect sends a request that is written as "METHOD /target", with headers as "Name: value". It repeats the request
// only while the stack is unavailable, and returns the ID of the async call that was accepted, if any.
func (c HostClient) Expect(status int, request string, headers ...string) (callID string) {
	c.T.Helper()
	var got DataResponse
	c.Cluster.Eventually(time.Minute, request+" is served", func() error {
		got = c.send(request, headers)
		if got.Status == 0 || got.Status == http.StatusServiceUnavailable {
			return fmt.Errorf("%d %s", got.Status, got.Body)
		}
		return nil
	})
	if got.Status != status {
		c.T.Fatalf("%s on %q: %d %.300s, want %d", request, c.Host, got.Status, got.Body, status)
	}
	return got.Header.Get("SlimFaas-Element-Id")
}

// Await repeats a request until it gets the status, with a body that contains text.
func (c HostClient) Await(status int, request, text string) {
	c.T.Helper()
	c.Cluster.Eventually(time.Minute, fmt.Sprintf("%s on %q gets %d %s", request, c.Host, status, text), func() error {
		if got := c.send(request, nil); got.Status != status || !strings.Contains(got.Body, text) {
			return fmt.Errorf("%d %.900s", got.Status, got.Body)
		}
		return nil
	})
}

func (c HostClient) send(request string, headers []string) DataResponse {
	method, target, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(c.T.Context(), method, c.Cluster.URL(0)+target, nil)
	Must(c.T, err)
	r.Host = c.Host
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	response, err := cluster.Client.Do(r)
	if err != nil {
		return DataResponse{Body: err.Error()}
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return DataResponse{Status: response.StatusCode, Header: response.Header, Body: string(body)}
}
