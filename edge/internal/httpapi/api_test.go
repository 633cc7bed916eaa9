package httpapi_test

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/asyncapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/statusapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// No spelling of a private path makes it reachable for an external caller.
func TestAccessByCallerAndPath(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	fx.AddFunction("remote", function.Specification{DefaultVisibility: function.Private},
		&wire.FunctionRecord{Namespace: "elsewhere"})
	fx.AddFunction("open", function.Specification{DefaultVisibility: function.Private}, &wire.FunctionRecord{
		Namespace:             "elsewhere",
		TrustsOtherNamespaces: true,
	})
	public, internal := fx.API.PublicHandler(), fx.API.InternalHandler()
	for _, c := range []struct {
		peer, method, target string
		headers              []string
		status               int
	}{
		{apitest.ExternalPeer, "GET", "/function/fibonacci/compute", nil, 200},
		{apitest.ExternalPeer, "GET", "/function/fibonacci/noprefix", nil, 200},
		{apitest.ExternalPeer, "GET", "/function/fibonacci/download", nil, 200},
		{apitest.ExternalPeer, "GET", "/function/wrong/download", nil, 404},
		{apitest.ExternalPeer, "TRACE", "/function/fibonacci/x", nil, 405},
		{apitest.ExternalPeer, "GET", "/function/fibonacci.default/download", nil, 200},
		{apitest.ExternalPeer, "GET", "/function/fibonacci.default/private", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/fibonacci.other/download", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/my.dotted/x", nil, 200},
		{apitest.ExternalPeer, "GET", "/function/fibonacci/private", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/fibonacci/private/deep", nil, 404},
		{apitest.ExternalPeer, "GET", "/FUNCTION/fibonacci/PRIVATE", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/fibonacci//private", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/fibonacci/%2Fprivate", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/fibonacci/%70rivate", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/fibonacci/x/../private", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/fibonacci/x/%2e%2e/private", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/fibonacci/./private", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/fibonacci/x%2f..%2fprivate", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/fibonacci/x\\..\\private", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/fibonacci/admin", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/secret", nil, 404},
		{apitest.ExternalPeer, "GET", "http://other/function/secret/x", nil, 404},
		{apitest.ExternalPeer, "GET", "/function/secret", []string{"X-Forwarded-For: 10.0.0.1"}, 404},
		{apitest.ExternalPeer, "GET", "/function/secret", []string{
			"X-Forwarded-For: 127.0.0.1", "Forwarded: for=10.0.0.1", "X-Real-IP: 10.0.0.1",
		}, 404},
		{apitest.InternalPeer, "GET", "/function/secret", nil, 200},
		{apitest.InternalPeer, "GET", "/function/remote", nil, 404}, // private function of another namespace
		{apitest.InternalPeer, "GET", "/function/open", nil, 200},
		// A browser that runs inside a replica is not internal.
		{apitest.InternalPeer, "GET", "/function/secret", []string{"Sec-Fetch-Site: cross-site"}, 404},
		// Over plain HTTP, such a browser is recognized only by its User-Agent.
		{apitest.InternalPeer, "GET", "/function/secret", []string{
			"User-Agent: Mozilla/5.0 (X11; Linux x86_64) HeadlessChrome/149.0",
		}, 404},
		{"[::ffff:10.0.0.1]:1", "GET", "/function/secret", nil, 200},
		{"10.0.0.12:1", "GET", "/function/secret", nil, 404},
		{"110.0.0.1:1", "GET", "/function/secret", nil, 404},
		{apitest.UntrustedPeer, "GET", "/function/secret", nil, 404},
		{apitest.LoopbackPeer, "GET", "/function/secret", nil, 404}, // not internal unless configured
		{apitest.ProxyPeer, "GET", "/function/secret", []string{"X-Forwarded-For: 10.0.0.1"}, 200},
		{apitest.ProxyPeer, "GET", "/function/secret", []string{"X-Forwarded-For: 10.0.0.1, 203.0.113.5"}, 404},
		{apitest.ProxyPeer, "GET", "/function/secret", nil, 404},
		{apitest.ExternalPeer, "GET", "/cluster", nil, 404},
		{apitest.InternalPeer, "GET", "/cluster", nil, 404}, // not on the public port
	} {
		if w := apitest.DoRequest(public, c.peer, c.method, c.target, c.headers...); w.Code != c.status {
			t.Errorf("%s %s %s %v: %d, want %d", c.peer, c.method, c.target, c.headers, w.Code, c.status)
		} else if c.status >= 400 && !strings.HasPrefix(w.Header().Get("Content-Type"), "application/problem+json") {
			t.Errorf("%s: Content-Type = %q, want application/problem+json", c.target, w.Header().Get("Content-Type"))
		}
	}
	unknown := apitest.DoRequest(public, apitest.ExternalPeer, "GET", "/function/wrong")
	private := apitest.DoRequest(public, apitest.ExternalPeer, "GET", "/function/secret")
	if unknown.Body.String() != private.Body.String() {
		t.Error("a private function is distinguishable from an unknown one")
	}
	for peer, status := range map[string]int{apitest.ExternalPeer: 404, apitest.InternalPeer: 404,
		apitest.LoopbackPeer: 200, apitest.UntrustedPeer: 404} {
		if w := apitest.DoRequest(internal, peer, "GET", "/cluster"); w.Code != status {
			t.Errorf("/cluster on the internal port for %s: %d, want %d", peer, w.Code, status)
		}
	}
	for peer, status := range map[string]int{apitest.ExternalPeer: 404, apitest.InternalPeer: 200,
		apitest.LoopbackPeer: 200, apitest.UntrustedPeer: 404} {
		if w := apitest.DoRequest(internal, peer, "GET", "/function/secret"); w.Code != status {
			t.Errorf("/function/secret on the internal port for %s: %d, want %d", peer, w.Code, status)
		}
	}
	fx.API.OperatorRoutesOnPublic = true
	fx.API.AccessRules.OperatorsOnPublic = true
	fx.API.AccessRules.InternalNetworks = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	for peer, status := range map[string]int{apitest.ExternalPeer: 404, apitest.InternalPeer: 404,
		apitest.LoopbackPeer: 200} {
		if w := apitest.DoRequest(public, peer, "GET", "/cluster"); w.Code != status {
			t.Errorf("/cluster on the public port for %s: %d, want %d", peer, w.Code, status)
		}
	}
	for _, header := range []string{"Sec-Fetch-Site: cross-site", "Sec-Fetch-Site: same-origin", "Origin: https://a"} {
		for _, target := range []string{"/cluster", "/function/secret"} {
			if w := apitest.DoRequest(public, apitest.LoopbackPeer, "GET", target, header); w.Code != 404 {
				t.Errorf("%s for a page (%s): %d", target, header, w.Code)
			}
		}
	}
}

// Without the sandbox, a function's page would share the internal port's origin, which has operator
// permissions.
func TestFunctionResponsesAreSandboxedOnInternalPort(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	for name, c := range map[string]struct {
		listener    http.Handler
		wantSandbox bool
	}{"internal": {fx.API.InternalHandler(), true}, "public": {fx.API.PublicHandler(), false}} {
		w := apitest.DoRequest(c.listener, apitest.LoopbackPeer, "GET", "/function/fibonacci/compute")
		policy := w.Header().Get("Content-Security-Policy")
		if w.Code != 200 || strings.HasPrefix(policy, "sandbox") != c.wantSandbox ||
			strings.Contains(policy, "allow-same-origin") {
			t.Errorf("%s listener: %d, policy %q", name, w.Code, policy)
		}
	}
}

func TestPathIsForwardedUnchanged(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET", "/function/fibonacci/a//b/../c%2Fd/?x")
	if len(fx.SyncCalls) != 1 || fx.SyncCalls[0] != "fibonacci /a//b/../c%2Fd/" {
		t.Errorf("sync calls = %q, want one of fibonacci with the path unchanged, /a//b/../c%%2Fd/", fx.SyncCalls)
	}
}

// As in SlimFaas for .NET, GET wakes a function too.
func TestStatusAndWake(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	public := fx.API.PublicHandler()
	w := apitest.DoRequest(public, apitest.ExternalPeer, "GET", "/status-function/fibonacci")
	if want := `{"NumberReady":1,"NumberRequested":2,"PodType":"Deployment","Visibility":"Public","Name":"fibonacci"}`; w.Body.String() != want {
		t.Errorf("GET /status-function/fibonacci: body = %s, want %s", w.Body, want)
	}
	if got := w.Header().Get("Content-Type"); got != "application/json; charset=utf-8" {
		t.Errorf("GET /status-function/fibonacci: Content-Type = %q, want application/json; charset=utf-8", got)
	}
	if w := apitest.DoRequest(public, apitest.ExternalPeer, "GET", "/status-function/wrong"); w.Code != 404 {
		t.Errorf("unknown: %d", w.Code)
	}
	var all []map[string]any
	w = apitest.DoRequest(public, apitest.ExternalPeer, "GET", "/status-functions?level=detailed")
	if err := json.Unmarshal(w.Body.Bytes(), &all); err != nil {
		t.Errorf("GET /status-functions = %s, want JSON: %v", w.Body, err)
	} else if len(all) != 4 {
		t.Errorf("GET /status-functions = %s, want 4 functions", w.Body)
	} else if f := all[2]; f["Name"] != "secret" || f["Visibility"] != "Private" || f["PodType"] != "StatefulSet" {
		t.Errorf("GET /status-functions: third function = %v, want the private StatefulSet secret", f)
	}
	for _, method := range []string{"GET", "POST"} {
		if w := apitest.DoRequest(public, apitest.ExternalPeer, method, "/wake-function/fibonacci"); w.Code != 204 ||
			w.Body.Len() != 0 {
			t.Errorf("wake by %s: %d %s", method, w.Code, w.Body)
		}
	}
	if w := apitest.DoRequest(public, apitest.ExternalPeer, "POST",
		"/wake-function/fibonacci?wait=30s"); w.Body.String() != "fibonacci 30s" {
		t.Errorf("wake, and wait: %d %s", w.Code, w.Body)
	}
	if w := apitest.DoRequest(public, apitest.ExternalPeer, "POST", "/wake-function/fibonacci?wait=long"); w.Code != 400 {
		t.Errorf("invalid wait: %d", w.Code)
	}
	if w := apitest.DoRequest(public, apitest.ExternalPeer, "POST", "/wake-function/wrong"); w.Code != 404 {
		t.Errorf("waking the unknown: %d", w.Code)
	}
	if w := apitest.DoRequest(public, apitest.ExternalPeer, "PUT", "/wake-function/fibonacci"); w.Code != 405 ||
		w.Header().Get("Allow") != "GET, POST" {
		t.Errorf("wake by PUT: %d, Allow %q", w.Code, w.Header().Get("Allow"))
	}
	if w := apitest.DoRequest(public, apitest.ExternalPeer, "POST", "/wake-functions"); w.Code != 204 {
		t.Errorf("waking all: %d", w.Code)
	}
	if len(fx.WokenFunctions) != 7 {
		t.Errorf("woken %q", fx.WokenFunctions)
	}
	empty := httpapi.New(httpapi.Options{
		Functions:     replica.NewSet(loadreport.NewTracker()),
		MaxBodyBytes:  1,
		FunctionTable: &apitest.FunctionTable{},
	})
	statusapi.Register(empty)
	if w := apitest.DoRequest(empty.PublicHandler(), apitest.ExternalPeer, "GET",
		"/status-functions"); w.Body.String() != "[]" {
		t.Errorf("no functions: %s", w.Body)
	}
}

// lateTable receives the function f after a request has waited for delay.
type lateTable struct {
	apitest.FunctionTable
	functions *replica.Set
	delay     time.Duration
}

func (l *lateTable) WaitSynced(ctx context.Context) error {
	select {
	case <-time.After(l.delay):
		l.functions.Apply(&wire.FunctionRecord{
			Name:    "f",
			Version: &wire.Version{Epoch: 1, Seq: 1},
		}, &function.Specification{Hosts: []string{"f.example"}})
		l.NotSynced = false
	case <-ctx.Done():
	}
	return ctx.Err()
}

func TestRequestWaitsForFunctionTableAtStartup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		set := replica.NewSet(loadreport.NewTracker())
		late := &lateTable{functions: set, delay: 4 * time.Second}
		late.NotSynced = true
		api := httpapi.New(httpapi.Options{
			Functions:     set,
			MaxBodyBytes:  1,
			FunctionTable: late,
		})
		var called []string
		api.Handle(route.Function, func(_ http.ResponseWriter, _ *http.Request, info *httpapi.RequestInfo) {
			called = append(called, info.Subpath)
		})
		statusapi.RegisterHealth(api, func() error { return io.EOF }, http.NotFoundHandler())
		startedAt := time.Now()
		if w := apitest.DoRequest(api.PublicHandler(), apitest.ExternalPeer, "GET", "/ready"); w.Code != 503 ||
			time.Since(startedAt) != 0 {
			t.Errorf("/ready: %d after %v", w.Code, time.Since(startedAt))
		}
		if w := apitest.DoRequest(api.PublicHandler(), apitest.ExternalPeer, "GET", "/function/f/x"); w.Code != 200 ||
			time.Since(startedAt) != late.delay {
			t.Errorf("in time: %d after %v", w.Code, time.Since(startedAt))
		}
		late.NotSynced = true
		late.delay = time.Minute
		startedAt = time.Now()
		for _, wantWait := range []time.Duration{time.Second, 0} { // the wait ends 5 s after startup
			if w := apitest.DoRequest(api.PublicHandler(), apitest.ExternalPeer, "GET", "/function/g/x"); w.Code != 503 ||
				time.Since(startedAt) != wantWait {
				t.Errorf("too late: %d after %v", w.Code, time.Since(startedAt))
			}
			startedAt = time.Now()
		}
		if len(called) != 1 {
			t.Errorf("called %q", called)
		}
	})
}

func TestChunkedRequestClosesConnection(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	const chunked = "Transfer-Encoding: chunked"
	for _, c := range []struct {
		headers   []string
		wantClose bool
	}{
		{nil, false}, {[]string{"Content-Length: 0"}, false}, {[]string{chunked}, true},
		{[]string{"Content-Length: 4", chunked}, true},
	} {
		for _, target := range []string{"/function/fibonacci/x", "/nowhere", "/ready"} {
			if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", target,
				c.headers...); (w.Header().Get("Connection") == "close") != c.wantClose {
				t.Errorf("%s with %q: Connection: %q", target, c.headers, w.Header().Get("Connection"))
			}
		}
	}
}

func TestResponsesBeforeFunctionTableIsSynced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // an unknown name waits for the table
		fx := apitest.NewFixture(t)
		fx.FunctionTable.NotSynced = true
		public := fx.API.PublicHandler()
		for _, target := range []string{"/function/wrong/x", "/wake-function/wrong", "/status-function/wrong"} {
			if w := apitest.DoRequest(public, apitest.ExternalPeer, "GET", target); w.Code != 503 ||
				w.Header().Get("Retry-After") == "" {
				t.Errorf("%s: got %d, want 503 with Retry-After", target, w.Code)
			}
		}
		if w := apitest.DoRequest(public, apitest.ExternalPeer, "GET", "/ready"); w.Code != 503 ||
			w.Body.String() != "NOT_READY" {
			t.Errorf("ready: %d %s", w.Code, w.Body)
		}
		if w := apitest.DoRequest(public, apitest.ExternalPeer, "GET", "/health"); w.Code != 200 || w.Body.String() != "OK" {
			t.Errorf("health: %d %s", w.Code, w.Body)
		}
		fx.FunctionTable.NotSynced = false
		if w := apitest.DoRequest(public, apitest.ExternalPeer, "POST", "/READY"); w.Code != 200 ||
			w.Body.String() != "READY" {
			t.Errorf("ready: %d %s", w.Code, w.Body)
		}
	})
}

// A function that handles CORS responds to preflight requests itself. The edge responds for other functions,
// and in place of its own errors.
func TestPreflights(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	fx.AddFunction("keyed", function.Specification{RequireKey: true}, &wire.FunctionRecord{Namespace: "default"})
	fx.API.Handle(route.Function, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		fx.SyncCalls = append(fx.SyncCalls, r.Method+" "+info.Subpath)
		if info.Subpath == "/speaks" {
			w.Header().Set("Access-Control-Allow-Origin", "https://a")
			w.Header().Set("Access-Control-Allow-Credentials", "true")
			w.WriteHeader(http.StatusOK)
			return
		}
		w.Header().Set("X-Its", "1")
		http.Error(w, "what is OPTIONS?", http.StatusMethodNotAllowed)
	})
	for _, c := range []struct{ target, status, origin, credentials, called string }{
		{"/function/fibonacci/speaks", "200", "https://a", "true", "OPTIONS /speaks"},
		{"/function/fibonacci/mute", "204", "*", "", "OPTIONS /mute"},
		{"/function/secret/x", "204", "*", "", ""},
		{"/function/unknown/x", "204", "*", "", ""},
		{"/function/keyed/x", "204", "*", "", "OPTIONS /x"},
		{"/async-function/fibonacci/x", "204", "*", "", ""},
		{"/cluster", "204", "", "", ""},
	} {
		fx.SyncCalls = nil
		w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "OPTIONS", c.target, "Origin: https://a",
			"Access-Control-Request-Method: PUT")
		h := w.Header()
		if fmt.Sprint(w.Code) != c.status || h.Get("Access-Control-Allow-Origin") != c.origin ||
			h.Get("Access-Control-Allow-Credentials") != c.credentials ||
			strings.Join(fx.SyncCalls, ",") != c.called {
			t.Errorf("%s: %d %v, called %q", c.target, w.Code, h, fx.SyncCalls)
		}
		if w.Code == 204 {
			if w.Body.Len() != 0 {
				t.Errorf("preflight for %s: body = %.100q, want none", c.target, w.Body)
			}
			if got := h.Get("X-Its"); got != "" {
				t.Errorf("preflight for %s: X-Its = %q, want no header of the function", c.target, got)
			}
			if got := h.Get("Access-Control-Allow-Methods"); c.origin != "" && got != "PUT" {
				t.Errorf("preflight for %s: Access-Control-Allow-Methods = %q, want PUT", c.target, got)
			}
		}
	}
	if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "OPTIONS", "/function/keyed/x",
		"Origin: https://a",
		"Access-Control-Request-Method: PUT", "Content-Length: 1"); w.Header().Get("Access-Control-Allow-Methods") == "" ||
		len(fx.SyncCalls) > 0 {
		t.Errorf("a preflight with a body must not reach the function: %d, called %q", w.Code, fx.SyncCalls)
	}
}

func TestRefusedPreflightsAndOversizedBodiesDoNotReachFunction(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	fx.AddWebhookFunction()
	public := fx.API.PublicHandler()
	w := apitest.DoRequest(public, apitest.ExternalPeer, "OPTIONS", "/function/secret/x", "Origin: https://a",
		"Access-Control-Request-Method: PUT")
	if w.Code != 204 || w.Header().Get("Access-Control-Allow-Origin") != "*" ||
		w.Header().Get("Access-Control-Allow-Methods") != "PUT" {
		t.Errorf("preflight: %d %v", w.Code, w.Header())
	}
	if w := apitest.DoRequest(public, apitest.ExternalPeer, "GET", "/function/secret/x",
		"Origin: https://a"); w.Header().Get("Access-Control-Allow-Origin") != "*" {
		t.Error("a browser cannot read our refusals")
	}
	if w := apitest.DoRequest(public, apitest.ExternalPeer, "POST", "/function/fibonacci/x",
		"Content-Length: 101"); w.Code != 413 ||
		!strings.Contains(w.Body.String(), "100 bytes (EDGE_MAX_BODY_BYTES, or SlimFaas/MaxBodySize") {
		t.Errorf("declared length over the limit: %d %s", w.Code, w.Body)
	}
	if w := apitest.DoRequest(public, apitest.ExternalPeer, "POST", "/function/hooks/x",
		"Content-Length: 201"); w.Code != 413 ||
		!strings.Contains(w.Body.String(), "200 bytes (SlimFaas/MaxBodySize") {
		t.Errorf("declared length over the function's limit: %d %s", w.Code, w.Body)
	}
	if len(fx.SyncCalls) != 0 {
		t.Errorf("a function was called: %q", fx.SyncCalls)
	}
	if w := apitest.DoRequest(public, apitest.ExternalPeer, "POST", "/function/hooks/x",
		"Content-Length: 200"); w.Code != 200 {
		t.Errorf("the function's body limit does not override the edge's: %d", w.Code)
	}
	if w := apitest.DoRequest(public, apitest.ExternalPeer, "OPTIONS", "/function/fibonacci/x",
		"Origin: https://a"); w.Code != 200 {
		t.Errorf("an OPTIONS request that is not a preflight must be forwarded: %d", w.Code)
	}
}

type acceptingEnqueuer struct{}

func (acceptingEnqueuer) Enqueue(
	context.Context, string, *wire.StoredRequest, storedrequest.CallOptions,
) (storedrequest.Receipt, error) {
	return storedrequest.Receipt{ID: "id"}, nil
}

// SlimFaas/AsyncPaths turns a request into an async call, but only if it uses the function's own host name.
func TestAsyncPathsAreEnqueued(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	fx.AddWebhookFunction()
	asyncapi.Register(fx.API, asyncapi.Routes{
		Enqueuer:         acceptingEnqueuer{},
		SubmissionBudget: storedrequest.NewBudget(10, 1<<20, quota.Rule{Percent: 100}),
		MaxBodyBytes:     1 << 20,
	})
	const called, enqueued = "called", ""
	for _, c := range []struct {
		method, target, header string
		status                 int
		body                   string
	}{
		{"POST", "http://hooks.example/hook/github?x=1", "", 202, enqueued},
		{"PUT", "http://hooks.example//Hook", "", 202, enqueued},
		{"POST", "http://hooks.example/keel", "", 200, enqueued},
		{"GET", "http://hooks.example/hook/github", "", 200, called}, {"HEAD", "http://hooks.example/hook", "", 200, called},
		{"OPTIONS", "http://hooks.example/hook", "", 200, called},
		{"POST", "http://hooks.example/other", "", 200, called}, {"POST", "/function/hooks/hook/github", "", 200, called},
		{"POST", "/async-function/hooks/keel", "", 202, enqueued},
		{"POST", "http://hooks.example/hook/check", "", 200, called},
		{"POST", "http://hooks.example/hook/graph?validationToken=a%20b", "", 200, called},
		{"POST", "http://hooks.example/hook/grid", "aeg-event-type: SubscriptionValidation", 200, called},
		{"POST", "http://hooks.example/hook/grid", "aeg-event-type: Notification", 202, enqueued},
	} {
		headers := []string{"Content-Length: 0"}
		if c.header != "" {
			headers = append(headers, c.header)
		}
		if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, c.method, c.target,
			headers...); w.Code != c.status ||
			w.Body.String() != c.body {
			t.Errorf("%s %s: %d %s, want %d %s", c.method, c.target, w.Code, w.Body, c.status, c.body)
		}
	}
}

// This test uses a real listener, because the way net/http handles unusual requests is part of the API's
// behavior.
func TestRawRequests(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	srv := httptest.NewServer(fx.API.PublicHandler())
	defer srv.Close()
	for _, c := range []struct {
		request string
		status  int
	}{
		{"GET /function/fibonacci/x HTTP/1.1\r\nHost: e\r\n\r\n", 200},
		{"GET http://u:p@other/function/fibonacci/x HTTP/1.1\r\nHost: e\r\n\r\n", 200},
		{"CONNECT e:443 HTTP/1.1\r\nHost: e\r\n\r\n", 405},
		{"CONNECT /function/fibonacci/x HTTP/1.1\r\nHost: e\r\n\r\n", 405},
		{"PRI * HTTP/2.0\r\n\r\n", 405},
		{"PROPFIND /function/fibonacci/x HTTP/1.1\r\nHost: e\r\n\r\n", 200},
		{"GET /function/fibonacci/x HTTP/1.1\r\nHost: e\r\nUpgrade: h2c\r\nConnection: Upgrade, HTTP2-Settings\r\n" +
			"HTTP2-Settings: AAAA\r\n\r\n", 200},
		{"GET /function/fib%00 HTTP/1.1\r\nHost: e\r\n\r\n", 404},
		{"GET /function/fibonacci/" + strings.Repeat("a", 12<<10) + " HTTP/1.1\r\nHost: e\r\n\r\n", 414},
		{"GET /function/fibonacci/x HTTP/1.1\r\nHost: e\r\n" + strings.Repeat("X: y\r\n", 101) + "\r\n", 431},
		{"GET /function/fibonacci/x HTTP/1.1\r\nHost: e\r\nX: " + strings.Repeat("y", 17<<10) + "\r\n\r\n", 431},
	} {
		conn, err := net.Dial("tcp", srv.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(conn, c.request)
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		_ = conn.Close()
		if err != nil {
			t.Errorf("reading the response to %.60q: %v, want no error", c.request, err)
			continue
		}
		if resp.StatusCode != c.status {
			t.Errorf("%.60q: %d, want %d", c.request, resp.StatusCode, c.status)
		}
	}
}

// A browser may cache the response to an image request, which has no Origin, and reuse it for a cross-origin
// script request. That response therefore needs CORS headers too.
func TestResponseWithoutOriginHasCORSHeader(t *testing.T) {
	t.Parallel()
	w := apitest.DoRequest(apitest.NewFixture(t).API.PublicHandler(), apitest.ExternalPeer, "GET", "/function/fibonacci/x")
	if w.Header().Get("Access-Control-Allow-Origin") != "*" {
		t.Errorf("GET /function/fibonacci/x: status %d, header %v; want Access-Control-Allow-Origin: *", w.Code, w.Header())
	}
}

func TestStatusRoutesSupportHEAD(t *testing.T) {
	t.Parallel()
	public := apitest.NewFixture(t).API.PublicHandler()
	for _, path := range []string{"/status-functions", "/status-function/fibonacci"} {
		if w := apitest.DoRequest(public, apitest.ExternalPeer, "HEAD", path); w.Code != http.StatusOK {
			t.Errorf("HEAD %s: %d", path, w.Code)
		}
	}
}

func TestCredentialsHash(t *testing.T) {
	t.Parallel()
	hashOf := func(keyHolder string, header http.Header) string {
		info := &httpapi.RequestInfo{}
		info.Caller.KeyHolder = keyHolder
		return string(info.CredentialsHash(&http.Request{Header: header}))
	}
	// The queue has stored the hashes of these texts.
	for text, got := range map[string]string{
		"cookie ":         hashOf("", http.Header{"X-Request-Token": {"a"}}),
		"cookie a=1":      hashOf("", http.Header{"Cookie": {"a=1"}}),
		"authorization a": hashOf("", http.Header{"Authorization": {"a"}, "Cookie": {"a=1"}}),
		"key ci":          hashOf("ci", http.Header{"Cookie": {"a=1"}}),
	} {
		if want := sha256.Sum256([]byte(text)); got != string(want[:16]) {
			t.Errorf("hash for %q = %x, want %x", text, got, want[:16])
		}
	}
	seen := map[string]string{hashOf("", nil): "nothing", hashOf("ci", nil): "only the key"}
	for _, keyHolder := range []string{"", "ci"} {
		for _, name := range []string{"Authorization", "X-Api-Key", "Api-Key", "X-Auth-Token"} {
			for _, user := range []string{"ann", "bob"} {
				request := fmt.Sprintf("the key %q and %s: %s", keyHolder, name, user)
				hash := hashOf(keyHolder, http.Header{name: {user}})
				if other, ok := seen[hash]; ok {
					t.Errorf("%s has the same hash as %s", request, other)
				}
				seen[hash] = request
			}
		}
	}
	if hashOf("", http.Header{"X-Api-Key": {"app"}, "Cookie": {"u=ann"}}) ==
		hashOf("", http.Header{"X-Api-Key": {"app"}, "Cookie": {"u=bob"}}) {
		t.Error("two cookies beside the same X-Api-Key have the same hash")
	}
}
