package operatorapi_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestPauseAndKeepAwakeAreForOperatorsOnly(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	for _, path := range []string{"/pause/fibonacci", "/keep-awake"} {
		for _, method := range []string{"PUT", "DELETE"} {
			public := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, method, path)
			internal := apitest.DoRequest(fx.API.InternalHandler(), apitest.ExternalPeer, method, path)
			if public.Code != 404 || internal.Code < 400 || len(fx.scaleOps) > 0 {
				t.Errorf("%s %s: %d and %d, stored %v", method, path, public.Code, internal.Code, fx.scaleOps)
			}
		}
	}
}

func TestClusterNamesTheScalerWithoutALockInTheQueue(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	fx.stateAndAttemptsErr = errors.New("no leader")
	if w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET",
		"/cluster"); !strings.Contains(w.Body.String(),
		`"Leader":"scaler-with-lease"`) {
		t.Errorf("GET /cluster without the queue's state = %d %s, want the leader scaler-with-lease", w.Code, w.Body)
	}
}

func TestResumeEndsPauseOfRemovedFunction(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	fx.overrides = []*wire.Override{{Function: "paused/old"}}
	for _, c := range []struct{ peer, method, path string }{
		{apitest.ExternalPeer, "DELETE", "/pause/old"},
		{apitest.LoopbackPeer, "PUT", "/pause/old"},
		{apitest.LoopbackPeer, "DELETE", "/pause/other"},
	} {
		if w := apitest.DoRequest(fx.API.InternalHandler(), c.peer, c.method, c.path); w.Code != 404 || len(fx.scaleOps) > 0 {
			t.Fatalf("%v: %d, stored %v", c, w.Code, fx.scaleOps)
		}
	}
	w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "DELETE", "/pause/old")
	if w.Code != 204 || len(fx.scaleOps) != 1 {
		t.Fatalf("%d %s, stored %v", w.Code, w.Body, fx.scaleOps)
	}
	if op := fx.scaleOps[0]; op.GetFunction() != "paused/old" || op.GetReplicas() != -1 {
		t.Errorf("stored %v, want the pause to be deleted", op)
	}
}

func TestResumeSucceedsIfRetryFindsPauseGone(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	fx.overrides = []*wire.Override{{Function: "paused/old"}}
	for err, want := range map[error]int{queueclient.ErrNotFoundOnRetry: 204, queueclient.ErrOutcomeUnknown: 503} {
		fx.doErr = err
		if w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "DELETE", "/pause/old"); w.Code != want {
			t.Errorf("DELETE /pause/old that ends with %q: status = %d, want %d", err, w.Code, want)
		}
	}
}
