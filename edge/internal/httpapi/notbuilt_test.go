package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/workerapi"
)

// Each unimplemented route of SlimFaas for .NET must name an alternative, on the public listener and on the
// workers' listener.
func TestUnimplementedRoutesReturn501(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.addWebhookFunction()
	workerListener := workerapi.Register(fx.api, workerapi.Routes{})
	for request, want := range map[string]string{
		"GET /Data/dead-letters/fibonacci":  "/dead-letters/{function}",
		"GET /status-data-stream?kind=sets": "GET /data/sets",
		"GET /status-scaling-stream":        "/explain/{function}",
		"GET /status-log-sources?kind=job":  "/logs/{function}",
		"GET /status-logs-stream?source=a":  "/logs/{function}",
	} {
		method, target, _ := strings.Cut(request, " ")
		for port, handler := range map[string]http.Handler{"public": fx.api.PublicHandler(), "WebSocket": workerListener} {
			w := doRequest(handler, externalPeer, method, target)
			if w.Code != http.StatusNotImplemented || w.Header().Get("Content-Type") != "application/problem+json" ||
				!strings.Contains(w.Body.String(), want) {
				t.Errorf("%s on the %s port: %d %s %s, want 501 that names %q",
					request, port, w.Code, w.Header().Get("Content-Type"), w.Body, want)
			}
		}
	}
	if w := doRequest(workerListener, externalPeer, "GET", "/function/fibonacci/"); w.Code != http.StatusNotFound {
		t.Errorf("a call on the port of WebSocket clients: %d %s", w.Code, w.Body)
	}
	if len(fx.syncCalls) > 0 {
		t.Errorf("functions were called: %q", fx.syncCalls)
	}

	// Under a function's own host name, all paths go to the function.
	if w := doRequest(fx.api.PublicHandler(), externalPeer, "GET",
		"http://hooks.example/data/sets"); w.Code != http.StatusOK ||
		len(fx.syncCalls) != 1 || fx.syncCalls[0] != "hooks /data/sets" {
		t.Errorf("the function's own /data: %d %s, called %q", w.Code, w.Body, fx.syncCalls)
	}
	if w := doRequest(fx.api.PublicHandler(), externalPeer, "GET", "/database"); w.Code != http.StatusNotFound {
		t.Errorf("unknown path: %d", w.Code)
	}
}
