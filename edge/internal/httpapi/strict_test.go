package httpapi_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/statusapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/workerapi"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// An origin and a host name that strict mode refuses unless annotations allow them.
const (
	foreignOrigin = "http://page.example"
	foreignHost   = "faas.example"
)

// newStrictFixture returns an API that is configured as under `slimfaas up`, without functions. Routes
// whose handlers need more than a function table respond with 200.
func newStrictFixture(t *testing.T) *apitest.AsyncFixture {
	t.Helper()
	fx := apitest.NewAsyncFixture(t)
	fx.Functions = replica.NewSet(loadreport.NewTracker())
	fx.API.Functions = fx.Functions
	fx.API.StrictOrigins = true
	fx.API.OperatorRoutesOnPublic = true
	fx.API.AccessRules = access.Rules{
		InternalNetworks:  []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")},
		OperatorsOnPublic: true,
	}
	statusapi.RegisterHome(fx.API, &statusapi.Home{Version: "test"})
	fx.API.Handle(route.Function, func(w http.ResponseWriter, _ *http.Request, info *httpapi.RequestInfo) {
		fx.SyncCalls = append(fx.SyncCalls, info.Function.Name()+" "+info.Subpath)
		w.WriteHeader(http.StatusOK)
	})
	for _, family := range []route.Family{
		route.PublishEvent, route.Logs, route.DeadLetters, route.Job, route.Sets, route.DashboardStream,
	} {
		fx.API.Handle(family, func(w http.ResponseWriter, _ *http.Request, _ *httpapi.RequestInfo) {
			_, _ = io.WriteString(w, "ok")
		})
	}
	return fx
}

// localRequest makes a request from loopback. line is a method and a target, and headers are "Name: value".
func localRequest(host, line string, headers ...string) *http.Request {
	method, target, _ := strings.Cut(line, " ")
	r := httptest.NewRequest(method, target, nil)
	r.Host = host
	r.RemoteAddr = apitest.LoopbackPeer
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Add(name, value)
	}
	return r
}

// sendLocal serves a request that is built by localRequest.
func sendLocal(h http.Handler, host, line string, headers ...string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, localRequest(host, line, headers...))
	return w
}

// sendPreflight serves the CORS preflight that a page of foreignOrigin sends before the request in line,
// which is a method and a target.
func sendPreflight(h http.Handler, host, line string) *httptest.ResponseRecorder {
	method, target, _ := strings.Cut(line, " ")
	return sendLocal(h, host, "OPTIONS "+target, "Origin: "+foreignOrigin, "Access-Control-Request-Method: "+method)
}

func hasCORSHeaders(w *httptest.ResponseRecorder) bool {
	return strings.Contains(fmt.Sprint(w.Header()), "Access-Control-")
}

// requestLinesFor returns a method and path for each route that concerns only the named function and allows
// cross-origin use.
func requestLinesFor(name string) []string {
	return []string{
		"GET /function/" + name + "/x", "POST /async-function/" + name + "/x", "POST /wake-function/" + name,
		"GET /status-function/" + name, "POST /publish-event/" + name,
	}
}

// multiFunctionRequestLines has a method and path for each route that concerns several functions and allows
// cross-origin use.
var multiFunctionRequestLines = []string{
	"GET /", "GET /status-functions", "POST /wake-functions", "POST /publish-event/all", "GET /metrics",
}

func TestStrictOriginsProtectEveryRoute(t *testing.T) {
	t.Parallel()
	fx := newStrictFixture(t)
	fx.AddAnnotatedFunction(t, "shop")
	fx.StoredCall = &wire.Call{Function: "shop"}
	lines := append(requestLinesFor("shop"), multiFunctionRequestLines...)
	lines = append(lines, "GET /async-calls/"+apitest.CallID, "POST /job/j", "GET /data/sets", "GET /live", "GET /ws",
		"GET /health",
		"GET /front/app.js", "GET /nothing", "GET /function/nothing", "TRACE /function/shop")
	listeners := map[string]http.Handler{
		"public": fx.API.PublicHandler(), "internal": fx.API.InternalHandler(),
		"workers": workerapi.Register(fx.API, workerapi.Routes{}),
	}
	for listener, h := range listeners {
		for _, line := range lines {
			for _, host := range []string{"127.0.0.1:30021", "shop.localhost:30021", "nope.localhost", foreignHost} {
				for _, w := range []*httptest.ResponseRecorder{
					sendLocal(h, host, line), sendLocal(h, host, line, "Origin: "+foreignOrigin), sendPreflight(h, host, line),
				} {
					if hasCORSHeaders(w) {
						t.Errorf("%s listener, %s, %s: got CORS headers: %v", listener, host, line, w.Header())
					}
					if refused := strings.Contains(w.Body.String(), "host-not-allowed"); refused != (host == foreignHost) {
						t.Errorf("%s listener, %s, %s: got %d %s", listener, host, line, w.Code, w.Body)
					}
				}
			}
		}
	}
}

func TestStrictRefusalsNameTheSettings(t *testing.T) {
	t.Parallel()
	fx := newStrictFixture(t)
	fx.AddAnnotatedFunction(t, "shop")
	host := apitest.WantProblem(t, "host", sendLocal(fx.API.PublicHandler(), foreignHost, "GET /function/shop/"),
		http.StatusForbidden)
	for _, want := range []string{foreignHost, "SlimFaas/Host", "EDGE_OWN_HOSTS", "EDGE_CORS_ALLOW_ORIGIN"} {
		if !strings.Contains(fmt.Sprint(host["detail"]), want) {
			t.Errorf("%q lacks %s", host["detail"], want)
		}
	}
	origin := apitest.WantProblem(t, "origin", sendPreflight(fx.API.PublicHandler(), "localhost",
		"PUT /async-function/shop/"),
		http.StatusForbidden)
	if !strings.Contains(fmt.Sprint(origin["detail"]), "EDGE_CORS_ALLOW_ORIGIN") {
		t.Errorf("%q lacks the setting", origin["detail"])
	}
}

func TestAllowedOriginAppliesToItsFunctionOnly(t *testing.T) {
	t.Parallel()
	for _, allowed := range []string{"*", foreignOrigin} {
		fx := newStrictFixture(t)
		check := func(lines []string, want string) {
			t.Helper()
			for _, line := range lines {
				for _, w := range []*httptest.ResponseRecorder{
					sendLocal(fx.API.PublicHandler(), "localhost", line, "Origin: "+foreignOrigin),
					sendPreflight(fx.API.PublicHandler(), "localhost", line),
				} {
					if got := w.Header().Get("Access-Control-Allow-Origin"); got != want {
						t.Errorf("%s with %q allowed: Access-Control-Allow-Origin = %q, want %q", line, allowed, got, want)
					}
				}
			}
		}
		fx.AddAnnotatedFunction(t, "open", function.AnnotationCorsAllowOrigin, allowed)
		fx.AddFunction("worker", function.Specification{}, &wire.FunctionRecord{Kind: wire.KindWorker})
		check(append(multiFunctionRequestLines, "GET /function/worker/"), allowed)

		fx.AddAnnotatedFunction(t, "closed")
		fx.AddAnnotatedFunction(t, "picky", function.AnnotationCorsAllowOrigin, "http://other.example")
		check(requestLinesFor("open"), allowed)
		check(requestLinesFor("closed"), "")
		check(requestLinesFor("picky"), "")
		check(append(multiFunctionRequestLines, "GET /function/worker/"), "")
	}
}

// The OwnHosts annotation lists additional host names of the edge under which a function may be reached.
func TestOwnHostsAnnotationAppliesToItsFunctionOnly(t *testing.T) {
	t.Parallel()
	fx := newStrictFixture(t)
	check := func(h http.Handler, allowed bool, lines ...string) {
		t.Helper()
		for _, line := range lines {
			w := sendLocal(h, foreignHost+":30021", line)
			if allowed && w.Code >= 300 || !allowed && w.Code != http.StatusForbidden {
				t.Errorf("%s: got %d %s, want allowed = %v", line, w.Code, w.Body, allowed)
			}
		}
	}
	public, internal := fx.API.PublicHandler(), fx.API.InternalHandler()
	// The function's wildcard host *.example matches foreignHost, but SlimFaas/OwnHosts takes precedence, so
	// requests for that name reach the edge's own routes.
	fx.AddAnnotatedFunction(t, "open", function.AnnotationOwnHosts, foreignHost, function.AnnotationHost, "*.example",
		function.AnnotationDefaultVisibility, "Private")
	check(public, true, "GET /status-functions", "GET /cluster", "POST /job/j", "GET /data/sets")
	check(internal, true, "GET /live")

	fx.AddAnnotatedFunction(t, "closed")
	check(public, true, append(requestLinesFor("open"), "GET /logs/open", "GET /dead-letters/open", "GET /health")...)
	check(public, false, append(requestLinesFor("closed"), "GET /logs/closed", "GET /dead-letters/closed")...)
	check(public, false,
		append(multiFunctionRequestLines, "GET /cluster", "POST /job/j", "GET /data/sets",
			"GET /dead-letters?function=closed")...)
	check(internal, false, "GET /live", "GET /function/closed/")
	if strings.Join(fx.SyncCalls, "|") != "open /x" {
		t.Errorf("functions got %q, want only the call of open", fx.SyncCalls)
	}
}

func TestHostAndCORSAnnotationsCoverOnlyTheirFunctionsAsyncCalls(t *testing.T) {
	t.Parallel()
	fx := newStrictFixture(t)
	fx.AddAnnotatedFunction(t, "open", function.AnnotationOwnHosts, foreignHost, function.AnnotationCorsAllowOrigin, "*")
	fx.AddAnnotatedFunction(t, "closed")
	h := fx.API.PublicHandler()
	for name, allowed := range map[string]bool{"open": true, "closed": false, "departed": false} {
		fx.StoredCall = &wire.Call{Function: name}
		fx.SubmittedOps = nil
		for _, line := range []string{"GET /async-calls/" + apitest.CallID, "DELETE /async-calls/" + apitest.CallID} {
			if w := sendLocal(h, foreignHost, line); (w.Code < 300) != allowed {
				t.Errorf("%s of %s by host name: got %d", line, name, w.Code)
			}
			if w := sendLocal(h, "localhost", line, "Origin: "+foreignOrigin); (w.Code < 300) != allowed ||
				hasCORSHeaders(w) != allowed {
				t.Errorf("%s of %s from a page: got %d %v", line, name, w.Code, w.Header())
			}
		}
		if cancelled := len(fx.SubmittedOps) > 0; cancelled != allowed {
			t.Errorf("call of %s: cancelled = %v", name, cancelled)
		}
	}
	fx.StoredCall = &wire.Call{Function: "closed"}
	if w := sendLocal(h, "localhost:1", "DELETE /async-calls/"+apitest.CallID,
		"Origin: http://localhost:1"); w.Code != http.StatusNoContent {
		t.Errorf("a page of the edge's own origin: got %d %s", w.Code, w.Body)
	}
}

// The event loop admits requests by the same rules for Host and Origin as the ordinary handler.
func TestEventLoopAdmissionChecksHostAndOrigin(t *testing.T) {
	t.Parallel()
	fx := newStrictFixture(t)
	fx.AddAnnotatedFunction(t, "open", function.AnnotationOwnHosts, foreignHost)
	cancelledCtx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		request  *http.Request
		admitted bool
	}{
		{localRequest("open.localhost", "POST /"), true},
		{localRequest("other.example", "POST /function/open/"), false},
		{localRequest(foreignHost, "POST /function/open/"), true},
		{localRequest("open.localhost", "POST /", "Origin: "+foreignOrigin), true},
	} {
		var info httpapi.RequestInfo
		r := fx.API.AdmitSyncCall(httptest.NewRecorder(), c.request.WithContext(cancelledCtx), &info)
		if (r != nil) != c.admitted {
			t.Errorf("%s %v: admitted = %v, want %v", c.request.Host, c.request.Header, r != nil, c.admitted)
		}
	}
}

func TestUnknownLocalhostNameIsNotFound(t *testing.T) {
	t.Parallel()
	fx := newStrictFixture(t)
	fx.AddAnnotatedFunction(t, "my-app", function.AnnotationOwnHosts, "faas.localhost")
	h := fx.API.PublicHandler()
	for host, hint := range map[string]string{
		"nope.localhost:30021": "slimfaas up", "acme.my-app.localhost": `SlimFaas/Host: "*.my-app.localhost"`,
		"a.b.my-app.localhost": `"*.my-app.localhost"`,
	} {
		for _, line := range []string{"GET /", "POST /", "GET /?x=1", "GET /about"} {
			p := apitest.WantProblem(t, host+" "+line, sendLocal(h, host, line), http.StatusNotFound)
			if !strings.Contains(fmt.Sprint(p["detail"]), hint) {
				t.Errorf("%s %s: %q lacks %q", host, line, p["detail"], hint)
			}
		}
		for _, line := range append(requestLinesFor("my-app"), "GET /status-functions", "GET /cluster") {
			if w := sendLocal(h, host, line); w.Code >= 300 {
				t.Errorf("%s with the host %s = %d %s, want success", line, host, w.Code, w.Body)
			}
		}
	}
	for _, host := range []string{"localhost", "127.0.0.1", "faas.localhost"} {
		if w := sendLocal(h, host, "GET /"); w.Code != http.StatusOK {
			t.Errorf("GET / at %s: got %d", host, w.Code)
		}
	}
	fx.API.StrictOrigins = false
	if w := sendLocal(h, "nope.localhost", "GET /"); w.Code != http.StatusOK {
		t.Errorf("GET / without StrictOrigins: got %d", w.Code)
	}
}
