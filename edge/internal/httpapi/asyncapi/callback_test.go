package asyncapi_test

import (
	"fmt"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// sendCallback returns the whole response, and the function for which the queue got the callback.
func sendCallback(fx *apitest.AsyncFixture, peer, name string, headers ...string) (response, reportedFor string) {
	fx.SubmittedOps = nil
	w := apitest.DoRequest(fx.API.PublicHandler(), peer, "POST",
		"/async-function-callback/"+name+"/"+apitest.CallID+"/success", headers...)
	if len(fx.SubmittedOps) > 0 {
		reportedFor = fx.SubmittedOps[0].GetCallback().GetFunction()
	}
	return fmt.Sprint(w.Code, w.Header(), w.Body), reportedFor
}

func TestCallbackNeedsOnlyTheIDAndRevealsNoFunction(t *testing.T) {
	t.Parallel()
	fx := apitest.NewAsyncFixture(t)
	fx.AddAnnotatedFunction(t, "vault", "SlimFaas/DefaultVisibility", "Private", "SlimFaas/RequireKey", "true",
		"SlimFaas/MaxBodySize", "1024", "SlimFaas/CorsAllowOrigin", "https://a.example")
	for _, code := range []wire.Code{wire.Code_CODE_OK, wire.Code_CODE_NOT_FOUND, wire.Code_CODE_UNAVAILABLE} {
		fx.SubmitOpResult = &wire.OpResult{Code: code}
		for _, header := range []string{"Origin: https://a.example", "Content-Length: 2000"} {
			private, reportedFor := sendCallback(fx, apitest.ExternalPeer, "vault", header)
			if reportedFor != "vault" {
				t.Errorf("with %q, the queue got a callback for %q, want vault; response: %s", header, reportedFor, private)
			}
			if unknown, _ := sendCallback(fx, apitest.ExternalPeer, "nobody", header); private != unknown {
				t.Errorf("%v, %q: response for a private function = %s, want that for an unknown one: %s",
					code, header, private, unknown)
			}
		}
	}
}

func TestCallbackMeansTheFunctionInTheCallersNamespace(t *testing.T) {
	t.Parallel()
	fx := apitest.NewAsyncFixture(t)
	fx.KeepNamespacesApart(&wire.NamespaceRules{DefaultNamespace: "prod"})
	private := function.Default()
	private.DefaultVisibility = function.Private
	fx.AddWorkload("db.prod", private)
	fx.AddWorkload("db.pr-1", private)
	for _, c := range []struct{ peer, name, want string }{
		{apitest.ExternalPeer, "db.prod", "db.prod"},
		{apitest.PreviewReplica, "db", "db.pr-1"},
	} {
		if _, got := sendCallback(fx, c.peer, c.name); got != c.want {
			t.Errorf("function of a callback for %s from %s = %q, want %q", c.name, c.peer, got, c.want)
		}
	}
}
