package httpapi_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	counters "github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
)

// counted is what the edge has counted: of a function, and of all requests.
func counted(t *testing.T, b *bundle, requests *counters.Requests) (function, all map[string]uint64) {
	t.Helper()
	function, all = map[string]uint64{}, map[string]uint64{}
	f, _ := b.set.Get("fibonacci")
	for kind, calls := range f.Calls.Called {
		for _, figures := range calls.Figures() {
			if figures.Count > 0 {
				function[kind.String()+" "+figures.Class.String()] += figures.Count
			}
		}
	}
	for line := range requests.All {
		for _, figures := range line.Calls.Figures() {
			if figures.Count > 0 {
				all[line.Method+" "+line.Endpoint+" "+figures.Class.String()] += figures.Count
			}
		}
	}
	return function, all
}

func TestRequestsAreCountedAsTheirCallersSawThem(t *testing.T) {
	t.Parallel()
	b := setup(t)
	requests := &counters.Requests{}
	b.api.Requests = requests
	b.api.Handle(route.Function, func(w http.ResponseWriter, r *http.Request, in *httpapi.Request) {
		switch in.Rest {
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
	ask := func(method, target string, header http.Header) {
		defer func() { _ = recover() }() // net/http's part
		r := httptest.NewRequest(method, target, nil)
		r.RemoteAddr = outsider
		for name, values := range header {
			r.Header[name] = values
		}
		b.api.Public().ServeHTTP(httptest.NewRecorder(), r)
	}
	ask("GET", "/function/fibonacci/compute/silent", nil)
	ask("GET", "/function/fibonacci/compute/early", nil)
	ask("GET", "/function/fibonacci/compute/broken", nil)
	ask("POST", "/function/fibonacci/compute/bad", nil)
	ask("GET", "/function/fibonacci/compute/upgraded", http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}})
	ask("GET", "/function/secret/", nil)  // private: as unknown
	ask("GET", "/function/nobody/", nil)  // unknown
	ask("GET", "/health", nil)            // of monitors
	ask("GET", "/nowhere/to/be/sen", nil) // no route
	function, all := counted(t, b, requests)
	const endpoint = " /function/{functionName}/{**functionPath} "
	for name, c := range map[string]struct{ got, want map[string]uint64 }{
		"of the function": {function, map[string]uint64{"sync 1xx": 1, "sync 2xx": 1, "sync 4xx": 1, "sync 5xx": 1, "sync aborted": 1}},
		"of all":          {all, map[string]uint64{"GET" + endpoint + "1xx": 1, "GET" + endpoint + "2xx": 1, "GET" + endpoint + "4xx": 3, "POST" + endpoint + "5xx": 1, "GET" + endpoint + "aborted": 1, "GET  4xx": 1}},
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

// BenchmarkRequest is what the surface adds to a call of a function, without a connection and without the function.
func BenchmarkRequest(b *testing.B) {
	bundle := setup(b)
	bundle.api.Requests = &counters.Requests{}
	bundle.api.Handle(route.Function, func(w http.ResponseWriter, _ *http.Request, _ *httpapi.Request) { w.WriteHeader(http.StatusNoContent) })
	api := bundle.api.Public()
	b.ReportAllocs()
	r := httptest.NewRequest("GET", "/function/fibonacci/compute/x", nil)
	w := silent{}
	for b.Loop() {
		api.ServeHTTP(w, r)
	}
}

// silent is a writer that keeps nothing.
type silent http.Header

func (s silent) Header() http.Header         { return http.Header(s) }
func (s silent) Write(p []byte) (int, error) { return len(p), nil }
func (s silent) WriteHeader(int)             {}
