package call_test

import (
	"io"
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestEventSourceGetsNoErrorStatusDuringStop(t *testing.T) {
	t.Parallel()
	const aborted = 0
	for _, fastPath := range []bool{false, true} {
		edge := edgetest.Start(t, edgetest.Config{FastPath: fastPath})
		for _, record := range []*wire.FunctionRecord{{Name: "app", PausedBy: "app"}, {Name: "app", GroupHolder: "other"}} {
			edge.Functions.Apply(record, &function.Specification{})
			for want, header := range map[int]http.Header{
				http.StatusServiceUnavailable: {},
				http.StatusOK:                 {"Cache-Control": {"no-cache"}},
				aborted:                       {"Cache-Control": {"no-cache"}, "Origin": {"http://localhost:3000"}, "Cookie": {"a=b"}},
			} {
				request, _ := http.NewRequest(http.MethodGet, "http://"+edge.Addr+"/function/app/events", nil)
				request.Header = header
				header.Set("Accept", "text/event-stream")
				header.Set("Prefer", "wait=0")
				got := aborted
				if response, err := http.DefaultClient.Do(request); err == nil {
					got = response.StatusCode
					_, _ = io.Copy(io.Discard, response.Body)
					response.Body.Close()
				}
				if got != want {
					t.Errorf("%v with %v: status %d, want %d", record, header, got, want)
				}
			}
		}
	}
}
