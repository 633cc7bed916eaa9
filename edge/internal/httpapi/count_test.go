package httpapi_test

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
)

// readCounts returns the request counts of the function fibonacci, keyed by call kind and status class, and
// those of all routes, keyed by method, endpoint and status class.
func readCounts(t *testing.T, fx *apitest.Fixture, requests *counters.Requests) (function, all map[string]uint64) {
	t.Helper()
	function = map[string]uint64{}
	all = map[string]uint64{}
	f, _ := fx.Functions.Get("fibonacci")
	for kind, calls := range f.Calls.ByKind {
		for _, stats := range calls.Stats() {
			if stats.Count > 0 {
				function[kind.String()+" "+stats.StatusClass.String()] += stats.Count
			}
		}
	}
	for routeCounters := range requests.All {
		for _, stats := range routeCounters.Calls.Stats() {
			if stats.Count > 0 {
				all[routeCounters.Method+" "+routeCounters.Endpoint+" "+stats.StatusClass.String()] += stats.Count
			}
		}
	}
	return function, all
}

func TestRequestsAreCountedByResponseClass(t *testing.T) {
	t.Parallel()
	b := apitest.NewFixture(t)
	requests := &counters.Requests{}
	b.API.RequestCounters = requests
	b.API.Handle(route.Function, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		switch info.Subpath {
		case "/compute/silent", "/compute/upgraded":
		case "/compute/early":
			w.WriteHeader(http.StatusEarlyHints)
			w.WriteHeader(http.StatusTeapot)
		case "/compute/broken":
			_, _ = io.WriteString(w, "half of")
			panic(http.ErrAbortHandler)
		default:
			w.WriteHeader(http.StatusBadGateway)
		}
	})
	send := func(method, target string, header http.Header) {
		defer func() { _ = recover() }() // handlers abort with a panic, which net/http would recover
		r := httptest.NewRequest(method, target, nil)
		r.RemoteAddr = apitest.ExternalPeer
		maps.Copy(r.Header, header)
		b.API.PublicHandler().ServeHTTP(httptest.NewRecorder(), r)
	}
	send("GET", "/function/fibonacci/compute/silent", nil)
	send("GET", "/function/fibonacci/compute/early", nil)
	send("GET", "/function/fibonacci/compute/broken", nil)
	send("POST", "/function/fibonacci/compute/bad", nil)
	send("GET", "/function/fibonacci/compute/upgraded", http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}})
	send("GET", "/function/secret/", nil)  // private, so treated as unknown
	send("GET", "/function/nobody/", nil)  // unknown
	send("GET", "/health", nil)            // not counted
	send("GET", "/nowhere/to/be/sen", nil) // no route
	function, all := readCounts(t, b, requests)
	const endpoint = " /function/{functionName}/{**functionPath} "
	for name, c := range map[string]struct{ got, want map[string]uint64 }{
		"function counters": {function, map[string]uint64{
			"sync 1xx": 1, "sync 2xx": 1, "sync 4xx": 1, "sync 5xx": 1, "sync aborted": 1,
		}},
		"route counters": {all, map[string]uint64{
			"GET" + endpoint + "1xx": 1, "GET" + endpoint + "2xx": 1, "GET" + endpoint + "4xx": 3,
			"POST" + endpoint + "5xx": 1, "GET" + endpoint + "aborted": 1, "GET  4xx": 1,
		}},
	} {
		for key, n := range c.want {
			if c.got[key] != n {
				t.Errorf("%s: %d times %q, want %d", name, c.got[key], key, n)
			}
		}
		if len(c.got) != len(c.want) {
			t.Errorf("%s: %v, want %v", name, c.got, c.want)
		}
	}
}

// BenchmarkRequest measures the API's overhead for a sync call, without a connection or a function.
func BenchmarkRequest(b *testing.B) {
	fx := apitest.NewFixture(b)
	fx.API.RequestCounters = &counters.Requests{}
	fx.API.Handle(route.Function, func(w http.ResponseWriter, _ *http.Request, _ *httpapi.RequestInfo) {
		w.WriteHeader(http.StatusNoContent)
	})
	api := fx.API.PublicHandler()
	b.ReportAllocs()
	r := httptest.NewRequest("GET", "/function/fibonacci/compute/x", nil)
	w := discardWriter{}
	for b.Loop() {
		api.ServeHTTP(w, r)
	}
}

// discardWriter is an http.ResponseWriter that discards the response.
type discardWriter http.Header

func (w discardWriter) Header() http.Header         { return http.Header(w) }
func (w discardWriter) Write(p []byte) (int, error) { return len(p), nil }
func (w discardWriter) WriteHeader(int)             {}
