package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
)

func TestNoFunctionIsMissingWhileWorkersAreUnknown(t *testing.T) {
	t.Parallel()
	for isUnknown, want := range map[bool]int{true: http.StatusServiceUnavailable, false: http.StatusNotFound} {
		fx := apitest.NewFixture(t)
		fx.API.WorkersUnknown = func() bool { return isUnknown }
		for name, want := range map[string]int{"render": want, "fibonacci": http.StatusOK} {
			w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET", "/function/"+name+"/")
			if w.Code != want {
				t.Errorf("workers unknown: %t: %s got %d, want %d", isUnknown, name, w.Code, want)
			}
		}
	}
}
