package operatorapi_test

import (
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
)

func TestInvalidDrainTimeoutIsRefused(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	for method, path := range map[string]string{"PUT": "/pause/fibonacci", "POST": "/restart/fibonacci"} {
		for _, timeout := range []string{"", "-1", "30s", "NaN", "86401"} {
			w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, method, path+"?timeout="+timeout)
			if w.Code != 400 || len(fx.scaleOps) > 0 {
				t.Errorf("%s with the timeout %q: %d %s", path, timeout, w.Code, w.Body)
			}
		}
	}
}
