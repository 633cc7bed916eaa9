package synccall_test

import (
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestEventSourceKeepsReconnectingForGroupOrListedPath(t *testing.T) {
	t.Parallel()
	const origin = "http://localhost:3000"
	for _, fastPath := range []bool{false, true} {
		edge := edgetest.Start(t, edgetest.Config{FastPath: fastPath})
		for record, spec := range map[*wire.FunctionRecord]*function.Specification{
			{Name: "app", PausedBy: "app"}:      {NoWakePaths: []string{"verify"}},
			{Name: "app", GroupHolder: "other"}: {},
		} {
			edge.Functions.Apply(record, spec)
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

// nginx's auth_request passes on the visitor's headers, and admits the visitor after any 2xx status.
func TestEventSourceGetsNoSuccessInPlaceOfUnavailableFunction(t *testing.T) {
	t.Parallel()
	spec, problems := function.Parse("app", map[string]string{
		"SlimFaas/NoWakeUserAgents": "bot", "SlimFaas/NoWakeHeaders": "X-Poll", "SlimFaas/NoWakePaths": "/other",
	})
	if len(problems) > 0 {
		t.Fatalf("problems of the annotations = %v, want none", problems)
	}
	draining := []*wire.Replica{{Name: "a", State: wire.ReplicaState_REPLICA_STATE_DRAINING}}
	for _, fastPath := range []bool{false, true} {
		edge := edgetest.Start(t, edgetest.Config{FastPath: fastPath})
		expect503 := func(record *wire.FunctionRecord, header http.Header) {
			t.Helper()
			edge.Functions.Apply(record, &spec)
			header.Set("Accept", "text/event-stream")
			header.Set("Cache-Control", "no-cache")
			if got, _ := askApp(t, edge, http.MethodGet, header); got != http.StatusServiceUnavailable {
				t.Errorf("%v with %v: status = %d, want 503", record, header, got)
			}
		}
		for _, header := range []http.Header{{}, {"User-Agent": {"bot"}}, {"X-Poll": {"1"}}} {
			expect503(&wire.FunctionRecord{Name: "app", PausedBy: "app"}, header)
			expect503(&wire.FunctionRecord{Name: "app", StoppedBy: "app", StoppedAtUnixMs: 1}, header)
		}
		expect503(&wire.FunctionRecord{Name: "app", Replicas: draining}, http.Header{"Prefer": {"wait=0"}})
	}
}
