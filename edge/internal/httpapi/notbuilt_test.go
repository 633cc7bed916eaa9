package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/workerapi"
)

// Each unimplemented route of SlimFaas for .NET must name an alternative, on the public port and on the
// workers' listener.
func TestUnimplementedRoutesReturn501(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	fx.AddWebhookFunction()
	workerListener := workerapi.Register(fx.API, workerapi.Routes{})
	for request, want := range map[string]string{
		"GET /Data/dead-letters/fibonacci":  "/dead-letters/{function}",
		"GET /status-data-stream?kind=sets": "GET /data/sets",
		"GET /status-scaling-stream":        "/explain/{function}",
		"GET /status-log-sources?kind=job":  "/logs/{function}",
		"GET /status-logs-stream?source=a":  "/logs/{function}",
	} {
		method, target, _ := strings.Cut(request, " ")
		for port, handler := range map[string]http.Handler{"public": fx.API.PublicHandler(), "WebSocket": workerListener} {
			w := apitest.DoRequest(handler, apitest.ExternalPeer, method, target)
			if w.Code != http.StatusNotImplemented || w.Header().Get("Content-Type") != "application/problem+json" ||
				!strings.Contains(w.Body.String(), want) {
				t.Errorf("%s on the %s port: %d %s %s, want 501 that names %q",
					request, port, w.Code, w.Header().Get("Content-Type"), w.Body, want)
			}
		}
	}
	if w := apitest.DoRequest(workerListener, apitest.ExternalPeer, "GET",
		"/function/fibonacci/"); w.Code != http.StatusNotFound {
		t.Errorf("a call on the port of WebSocket clients: %d %s", w.Code, w.Body)
	}
	if len(fx.SyncCalls) > 0 {
		t.Errorf("functions were called: %q", fx.SyncCalls)
	}

	// Under a function's own host name, all paths go to the function.
	if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET",
		"http://hooks.example/data/sets"); w.Code != http.StatusOK ||
		len(fx.SyncCalls) != 1 || fx.SyncCalls[0] != "hooks /data/sets" {
		t.Errorf("the function's own /data: %d %s, called %q", w.Code, w.Body, fx.SyncCalls)
	}
	if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET",
		"/database"); w.Code != http.StatusNotFound {
		t.Errorf("unknown path: %d", w.Code)
	}
}
