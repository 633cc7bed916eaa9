package synccall_test

import (
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestEventSourceGetsNoErrorStatusDuringStop(t *testing.T) {
	t.Parallel()
	const origin = "http://localhost:3000"
	for _, fastPath := range []bool{false, true} {
		edge := edgetest.Start(t, edgetest.Config{FastPath: fastPath})
		for _, record := range []*wire.FunctionRecord{{Name: "app", PausedBy: "app"}, {Name: "app", GroupHolder: "other"}} {
			edge.Functions.Apply(record, &function.Specification{})
			for _, c := range []struct {
				header                      http.Header
				wantStatus                  int
				wantOrigin, wantCredentials string
			}{
				{http.Header{"Origin": {origin}}, http.StatusServiceUnavailable, "*", ""},
				{http.Header{"Cache-Control": {"no-cache"}}, http.StatusOK, "*", ""},
				{http.Header{"Cache-Control": {"no-cache"}, "Origin": {origin}}, http.StatusOK, origin, "true"},
				{http.Header{"Cache-Control": {"no-cache"}, "Origin": {origin}, "Cookie": {"a=b"}}, http.StatusOK, origin, "true"},
				{http.Header{"Cache-Control": {"no-cache"}, "X-Forwarded-Method": {"GET"}}, http.StatusServiceUnavailable, "*", ""},
			} {
				c.header.Set("Accept", "text/event-stream")
				c.header.Set("Prefer", "wait=0")
				status, header := askApp(t, edge, http.MethodGet, c.header)
				if status != c.wantStatus {
					t.Errorf("%v with %v: status = %d, want %d", record, c.header, status, c.wantStatus)
				}
				if got := header.Values("Access-Control-Allow-Origin"); len(got) != 1 || got[0] != c.wantOrigin {
					t.Errorf("%v with %v: allowed origins = %q, want only %q", record, c.header, got, c.wantOrigin)
				}
				if got := header.Get("Access-Control-Allow-Credentials"); got != c.wantCredentials {
					t.Errorf("%v with %v: allowed credentials = %q, want %q", record, c.header, got, c.wantCredentials)
				}
			}
		}
	}
}
