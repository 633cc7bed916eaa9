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
		{"", "", ""},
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
		e.apply(&wire.FunctionRecord{Name: "api"}, "CorsAllowOrigin: "+c.annotation)
		for kind := range strings.FieldsSeq(everywhere) {
			isAllowed := strings.Contains(c.allowedVia, kind)
			requests := []*http.Request{
				newRequest(http.MethodGet, "/function/api/x", foreignOrigin),
				newRequest(http.MethodOptions, "/function/api/x", preflightHeaders),
				newRequest(http.MethodOptions, "/async-function/api/x", preflightHeaders),
			}
			if !isAllowed { // a browser could reuse this response from its cache
				requests = append(requests, newRequest(http.MethodGet, "/function/api/x", nil))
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

func TestDefaultCORSAllowsOnlyPagesOnLocalhost(t *testing.T) {
	t.Parallel()
	e := startEdge(t, "")
	for origin, want := range map[string]bool{
		"http://localhost:5173":         true,
		"https://app.localhost":         true,
		"http://127.0.0.1:3000":         true,
		"http://[::1]:3000":             true,
		"capacitor://localhost":         true,
		"https://page.example":          false,
		"http://localhost.page.example": false,
		"http://127.0.0.1.page.example": false,
		"http://localhost@page.example": false,
		"http://192.168.1.2":            false,
		"http://0.0.0.0":                false,
		"null":                          false,
	} {
		for _, path := range []string{"/function/api/x", "/status-functions"} {
			request := newRequest(http.MethodGet, path, []string{"Origin: " + origin})
			_, response := e.send(entrance{kind: "public"}, caller{host: externalHost}, request)
			if got := strings.Contains(response, "Access-Control-Allow-Origin:["+origin+"]"); got != want {
				t.Errorf("%s may read %s = %t, want %t; response: %s", origin, path, got, want, response)
			}
		}
	}
}

// A page that has loaded an image gets it from the browser's cache when a script asks for it, unless it has Vary.
func TestDefaultCORSVariesOnlyResponsesToPagesOnLocalhost(t *testing.T) {
	t.Parallel()
	e := startEdge(t, "")
	for referer, want := range map[string]bool{"http://localhost:5173/": true, "https://page.example/": false, "": false} {
		request := newRequest(http.MethodGet, "/function/api/x", []string{"Referer: " + referer})
		_, response := e.send(entrance{kind: "public"}, caller{host: externalHost}, request)
		if got := strings.Contains(response, "Vary:[Origin]"); got != want {
			t.Errorf("response to a page at %q has Vary = %t, want %t; response: %s", referer, got, want, response)
		}
	}
}
