package httpapi_test

import (
	"net/http"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestWakingAllFunctionsDisplacesNoGroupHolder(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.addAnnotatedFunction(t, "llm", function.AnnotationExclusiveGroup, "gpu0")
	fx.addFunction("chat", function.Default(), &wire.FunctionRecord{GroupHolder: "speech"})
	fx.addAnnotatedFunction(t, "web")
	w := doRequest(fx.api.PublicHandler(), externalPeer, http.MethodPost, "/wake-functions")
	if woken := fx.wokenFunctions; w.Code != http.StatusNoContent || !slices.Contains(woken, "web") ||
		slices.Contains(woken, "llm") || slices.Contains(woken, "chat") {
		t.Errorf("status %d, woken %q", w.Code, woken)
	}
}
