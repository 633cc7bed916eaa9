package httpapi_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestVacantHostGets503UnlessAFunctionServesIt(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	fx.AddFunction("blog", function.Specification{
		Hosts:     []string{"taken.test"},
		HostPaths: []function.HostPath{{Host: "shared.test", Path: "blog"}},
	}, &wire.FunctionRecord{})
	fx.AddFunction(wire.VacantHostsRecord, function.Default(), &wire.FunctionRecord{
		VacantHosts: []string{"notes.test", "*.pages.test", "shared.test/photos", "taken.test"},
	})
	expectStatus := func(url string, want int) {
		t.Helper()
		r := httptest.NewRequest(http.MethodGet, url, nil)
		r.RequestURI = r.URL.Path
		w := httptest.NewRecorder()
		fx.API.PublicHandler().ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("GET %s = %d %s, want %d", url, w.Code, w.Body, want)
		}
	}
	for url, want := range map[string]int{
		"http://Notes.test:80/a": 503, "http://notes.test/status-functions": 503, "http://a.pages.test/a": 503,
		"http://shared.test/photos/1": 503, "http://shared.test/photoshop": 404, "http://shared.test/blog": 200,
		"http://taken.test/a": 200, "http://other.test/a": 404,
	} {
		expectStatus(url, want)
	}
	fx.Functions.Apply(&wire.FunctionRecord{Name: wire.VacantHostsRecord, Deleted: true}, nil)
	expectStatus("http://notes.test/a", http.StatusNotFound)
}
