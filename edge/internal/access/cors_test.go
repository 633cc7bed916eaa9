package access_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/wire"
	"google.golang.org/protobuf/proto"
)

var preflightHeaders = []string{foreignOrigin[0], "Access-Control-Request-Method: DELETE"}

func TestEdgeAddsCORSHeadersOnlyWhereConfigured(t *testing.T) {
	t.Parallel()
	const page, other, everywhere = "https://page.example", "https://other.example", "public host port service"
	for _, c := range []struct{ setting, annotation, allowedVia string }{
		{"", "", "public host"},
		{"*", "", everywhere},
		{page, "", everywhere},
		{"none", "", ""},
		{"", "none", ""},
		{"*", "None", ""},
		{"", page, everywhere},
		{"", other, ""},
		{other, "*", ""},
		{"no default", "", ""},
		{"no default", page, everywhere},
	} {
		e := startEdge(t, "")
		e.API.Handle(route.Function, func(w http.ResponseWriter, _ *http.Request, _ *httpapi.RequestInfo) {
			w.WriteHeader(http.StatusOK)
		})
		if c.setting == "no default" {
			e.API.NoDefaultCors = true
		} else if c.setting != "" {
			e.API.Cors = validate.NewCors(c.setting)
			e.API.CorsIsDefault = false
		}
		shop, _ := e.Functions.Get("shop")
		e.apply(proto.CloneOf(shop.Record()), "Host: shop.example.com", "CorsAllowOrigin: "+c.annotation)
		for kind := range strings.FieldsSeq(everywhere) {
			isAllowed := strings.Contains(c.allowedVia, kind)
			requests := []*http.Request{
				newRequest(http.MethodGet, "/function/shop/x", foreignOrigin),
				newRequest(http.MethodOptions, "/function/shop/x", preflightHeaders),
				newRequest(http.MethodOptions, "/async-function/shop/x", preflightHeaders),
			}
			if !isAllowed { // a browser could reuse this response from its cache
				requests = append(requests, newRequest(http.MethodGet, "/function/shop/x", nil))
			}
			for _, request := range requests {
				status, response := e.send(entrance{kind, "shop"}, caller{host: externalHost}, request)
				name := fmt.Sprintf("%+v: %s %s via %s", c, request.Method, request.URL, kind)
				if status/100 != 2 {
					t.Errorf("%s: status = %d, want 2xx; response: %s", name, status, response)
				}
				if got := strings.Contains(response, "Access-Control-"); got != isAllowed {
					t.Errorf("%s: has CORS headers = %t, want %t; response: %s", name, got, isAllowed, response)
				}
			}
		}
	}
}

func TestCORSHeadersDoNotRevealPrivateFunction(t *testing.T) {
	t.Parallel()
	e := startEdge(t, "")
	preflight := func() int {
		recorder := httptest.NewRecorder()
		e.API.PublicHandler().ServeHTTP(recorder, newRequest(http.MethodOptions, "/function/secret/", preflightHeaders))
		return recorder.Code
	}
	whileMissing := preflight()
	e.apply(&wire.FunctionRecord{Name: "secret"}, "DefaultVisibility: Private", "CorsAllowOrigin: none")
	if got := preflight(); got != whileMissing {
		t.Errorf("preflight status of a private function = %d, want %d as for one that does not exist", got, whileMissing)
	}
}
