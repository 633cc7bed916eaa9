package operatorapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestScaleRefusesToLowerProtectedFunction(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	record := &wire.FunctionRecord{
		Name:              "db",
		Version:           &wire.Version{Epoch: 1, Seq: 2},
		DesiredReplicas:   2,
		NoScaleDownReason: "its volumes would be deleted",
	}
	fx.Functions.Apply(record, &function.Specification{})
	for _, body := range []string{`{"Replicas":0}`, `{"Replicas":1}`} {
		w := fx.putScale(apitest.LoopbackPeer, "db", body)
		if w.Code != http.StatusConflict || !strings.Contains(w.Body.String(), record.GetNoScaleDownReason()) ||
			len(fx.scaleOps) > 0 {
			t.Errorf("%s: %d %s; stored %v", body, w.Code, w.Body, fx.scaleOps)
		}
	}
	if w := fx.putScale(apitest.LoopbackPeer, "db", `{"Replicas":3}`); w.Code != http.StatusOK {
		t.Errorf("scaling up: %d %s", w.Code, w.Body)
	}
}

func TestExplainReportsWhyWorkloadIsNotAFunction(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	fx.explain = func(string) (*wire.ExplainResponse, error) {
		return &wire.ExplainResponse{Problem: "Rollout shop/web cannot be scaled"}, nil
	}
	w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/explain/web")
	if w.Code != http.StatusNotFound || !strings.Contains(w.Body.String(), "Rollout shop/web") {
		t.Errorf("GET /explain/web = %d %s, want a 404 that names Rollout shop/web", w.Code, w.Body)
	}
	w = apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET", "/explain/web")
	if w.Code != http.StatusNotFound || strings.Contains(w.Body.String(), "Rollout") {
		t.Errorf("an external caller: %d %s", w.Code, w.Body)
	}
}
