package stored

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// Names of the test functions. Each leaves its async calls in a different state. Once fakeFunctions.unblocked
// is closed, none of them fails or blocks any more.
const (
	fnNotReady     = "later"    // is not ready, so its calls stay queued
	fnReturns400   = "refuses"  // responds with 400, so its calls become dead letters
	fnReturns500   = "fails"    // responds with 500, so its calls wait a month for a retry
	fnStoresResult = "keeps"    // responds with a body that the queue stores
	fnReturns202   = "callback" // responds with 202, so its calls wait a year for a callback
	fnHangs        = "hangs"    // does not respond, so its calls stay running
)

// asyncConfig holds the DefaultAsync configuration of each function.
var asyncConfig = map[string]string{
	fnNotReady:     `{"TimeoutRetries":[1,1,1]}`,
	fnReturns400:   `{}`,
	fnReturns500:   `{"TimeoutRetries":[2592000,2592000]}`,
	fnStoresResult: `{}`,
	fnReturns202:   `{"HttpTimeout":31536000}`,
	fnHangs:        `{}`,
}

// storedRetention is the retention that the fixtures' streams have. It was the default when they were written.
const storedRetention = `, SlimFaas/StreamMaxAge: 24h, SlimFaas/StreamMaxLength: "100000"`

// streamAnnotations holds the subscriptions of the functions. Releases without streams ignore them.
var streamAnnotations = map[string]string{
	fnNotReady:     `, SlimFaas/SubscribeStream: "Public:` + streamWithBacklog + `"` + storedRetention,
	fnStoresResult: `, SlimFaas/SubscribeStream: "Public:` + streamWithBacklog + `"` + storedRetention,
	fnReturns400: `, SlimFaas/SubscribeStream: "Private:` + streamWithDeadLetters +
		`", SlimFaas/StreamMaxAge: 24h, SlimFaas/StreamMaxLength: "1"`,
}

// request summarizes an HTTP request, so that what a caller sent can be compared with what a function
// received.
type request struct {
	Function, Method, Target string
	Test, Type               string // the headers X-Test and Content-Type
	Body                     string // its length and SHA-256
}

func digest(body io.Reader) string {
	sum := sha256.New()
	n, err := io.Copy(sum, body)
	if err != nil {
		return fmt.Sprintf("broken off after %d bytes: %v", n, err)
	}
	return fmt.Sprintf("%d %x", n, sum.Sum(nil))
}

// fakeFunctions serves the test functions in this process, so that killing a stack leaks no function
// processes.
type fakeFunctions struct {
	yaml      string        // the functions section of the manifest
	unblocked chan struct{} // closed to let all calls through

	mu       sync.Mutex
	received map[string]request // last request of each call, by call ID or deliveryKey; guarded by mu
}

func newFakeFunctions(t *testing.T) *fakeFunctions {
	t.Helper()
	f := &fakeFunctions{unblocked: make(chan struct{}), received: map[string]request{}}
	var yaml strings.Builder
	for name, config := range asyncConfig {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { f.serve(name, w, r) }))
		t.Cleanup(server.Close)
		fmt.Fprintf(&yaml, `  %s:
    debugUrl: %s
    health: {path: /health, startupTimeoutSeconds: 86400}
    annotations: {SlimFaas/Function: "true", SlimFaas/Configuration: '{"DefaultAsync":%s}'%s}
`, name, server.URL, config, streamAnnotations[name])
	}
	f.yaml = yaml.String()
	return f
}

func (f *fakeFunctions) isUnblocked() bool {
	select {
	case <-f.unblocked:
		return true
	default:
		return false
	}
}

// lastRequest returns the last request that a function received for a call.
func (f *fakeFunctions) lastRequest(callID string) request {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.received[callID]
}

func (f *fakeFunctions) serve(name string, w http.ResponseWriter, r *http.Request) {
	unblocked := f.isUnblocked()
	if r.URL.Path == "/health" {
		if name == fnNotReady && !unblocked {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return
	}
	got := request{
		Function: name,
		Method:   r.Method,
		Target:   r.RequestURI,
		Test:     r.Header.Get("X-Test"),
		Type:     r.Header.Get("Content-Type"),
		Body:     digest(r.Body),
	}
	f.mu.Lock()
	f.received[r.Header.Get("SlimFaas-Element-Id")] = got
	if messageID := r.Header.Get("SlimFaas-Stream-Message-Id"); messageID != "" {
		f.received[deliveryKey(name, messageID)] = got
	}
	f.mu.Unlock()
	switch {
	case name == fnReturns202:
		w.WriteHeader(http.StatusAccepted)
	case name == fnStoresResult:
		w.Header().Set("X-Kept", "yes")
		w.WriteHeader(http.StatusCreated)
		_, _ = io.WriteString(w, "kept of "+r.RequestURI)
	case name == fnReturns400 && !unblocked:
		w.WriteHeader(http.StatusBadRequest)
	case name == fnReturns500 && !unblocked:
		w.WriteHeader(http.StatusInternalServerError)
	case name == fnHangs:
		select {
		case <-f.unblocked:
		case <-r.Context().Done():
		}
	}
}
