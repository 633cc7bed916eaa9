package wakeapi_test

import (
	"net/http"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestWakingAllFunctionsDisplacesNoGroupHolder(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	fx.AddAnnotatedFunction(t, "llm", function.AnnotationExclusiveGroup, "gpu0")
	fx.AddFunction("chat", function.Default(), &wire.FunctionRecord{GroupHolder: "speech"})
	fx.AddAnnotatedFunction(t, "web")
	w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, http.MethodPost, "/wake-functions")
	if woken := fx.WokenFunctions; w.Code != http.StatusNoContent || !slices.Contains(woken, "web") ||
		slices.Contains(woken, "llm") || slices.Contains(woken, "chat") {
		t.Errorf("status %d, woken %q", w.Code, woken)
	}
}
