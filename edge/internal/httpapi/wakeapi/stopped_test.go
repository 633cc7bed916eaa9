package wakeapi_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestOnlyAnOperatorsWakeOfTheFunctionEndsItsStop(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	stoppedAt := time.Now().Add(-time.Minute).UnixMilli()
	for _, name := range []string{"db", "web"} {
		fx.AddFunction(name, function.Default(), &wire.FunctionRecord{StoppedBy: "db", StoppedAtUnixMs: stoppedAt})
	}
	db, _ := fx.Functions.Get("db")
	public, internal := fx.API.PublicHandler(), fx.API.InternalHandler()
	for _, c := range []struct {
		caller     string
		handler    http.Handler
		peer, path string
		wantStatus int
		wantText   string
		wantEnded  bool
	}{
		{"a visitor", public, apitest.ExternalPeer, "/wake-function/db", 503, "db was stopped manually", false},
		{"a visitor", public, apitest.ExternalPeer, "/wake-function/web", 503, "on another function", false},
		{"a function", internal, apitest.InternalPeer, "/wake-function/db", 503, "db was stopped manually", false},
		{"an operator", internal, apitest.LoopbackPeer, "/wake-functions", 204, "", false},
		{"an operator", internal, apitest.LoopbackPeer, "/wake-function/web", 503, "docker compose start", false},
		{"an operator", internal, apitest.LoopbackPeer, "/wake-function/db", 204, "", true},
	} {
		w := apitest.DoRequest(c.handler, c.peer, http.MethodPost, c.path)
		if w.Code != c.wantStatus || !strings.Contains(w.Body.String(), c.wantText) {
			t.Errorf("%s, POST %s = %d %s, want %d with %q", c.caller, c.path, w.Code, w.Body, c.wantStatus, c.wantText)
		}
		if got := db.StoppedBy(time.Now()) == ""; got != c.wantEnded {
			t.Errorf("%s, POST %s: the stop has ended: %t, want %t", c.caller, c.path, got, c.wantEnded)
		}
	}
}
