package httpapi_test

import "testing"

func TestInvalidDrainTimeoutIsRefused(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	for method, path := range map[string]string{"PUT": "/pause/fibonacci", "POST": "/restart/fibonacci"} {
		for _, timeout := range []string{"", "-1", "30s", "NaN", "86401"} {
			w := doRequest(fx.api.InternalHandler(), loopbackPeer, method, path+"?timeout="+timeout)
			if w.Code != 400 || len(fx.scaleOps) > 0 {
				t.Errorf("%s with the timeout %q: %d %s", path, timeout, w.Code, w.Body)
			}
		}
	}
}
