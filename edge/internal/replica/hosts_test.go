package replica_test

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestLongestPathPrefixWinsUnderAHost(t *testing.T) {
	t.Parallel()
	s := replica.NewSet(loadreport.NewTracker())
	for name, claims := range map[string][]string{
		"web": {"shop.example"}, "api": {"shop.example/api", "only.test.example/api", "*.example/api"},
		"v2": {"shop.example/api/v2"}, "docs": {"shop.example/api-docs"}, "any": {"*.test.example"},
		"foreign": {"foreign.test.example/api"},
	} {
		spec, _ := function.Parse(name, map[string]string{function.AnnotationHost: strings.Join(claims, ",")})
		rec := &wire.FunctionRecord{Name: name, Namespace: "shop", Version: &wire.Version{Epoch: 1, Seq: 1}}
		if name == "foreign" {
			rec.Namespace = "other"
		}
		s.Apply(rec, &spec)
	}
	for _, c := range []struct{ host, path, want string }{
		{"shop.example", "/", "web"}, {"shop.example", "/apiary", "web"}, {"shop.example", "/api/../cart", "web"},
		{"shop.example", "/api", "api"}, {"Shop.example:80", "/api/", "api"}, {"shop.example", "/api/v22", "api"},
		{"shop.example", "//%41pi/./x", "api"}, {"shop.example", "/api/v2/x", "v2"}, {"shop.example", "/api-docs", "docs"},
		{"x.example", "/api/x", "api"}, {"x.example", "/", replica.NoFunction}, {"x.test.example", "/api", "any"},
		{"only.test.example", "/api", "api"}, {"only.test.example", "/status-functions", "any"},
		{"foreign.test.example", "/api", "foreign"}, {"foreign.test.example", "/", replica.NoFunction},
		{"unknown.org", "/api", ""},
	} {
		got, ok := s.FunctionNameForHost(c.host, c.path)
		if got != c.want {
			t.Errorf("FunctionNameForHost(%q, %q) = %q, want %q", c.host, c.path, got, c.want)
		}
		if want := c.want != ""; ok != want {
			t.Errorf("FunctionNameForHost(%q, %q) knows the host = %t, want %t", c.host, c.path, ok, want)
		}
	}
}
