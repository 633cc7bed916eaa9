package up

import (
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestVersionWarnings(t *testing.T) {
	t.Parallel()
	for stackVersion, want := range map[string]string{"v2": "", "v1": "another version, v1"} {
		got := strings.Join(versionWarnings("v2", stackVersion), "\n")
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("versionWarnings(v2, %q) = %q, want %q", stackVersion, got, want)
		}
	}
}

func TestProxyVariableFor(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ scheme, environ, want string }{
		{"http", "", ""},
		{"http", "http_proxy=p", "http_proxy"},
		{"http", "HTTP_PROXY=p;no_proxy=localhost", "HTTP_PROXY"},
		{"http", "ALL_PROXY=p", "ALL_PROXY"},
		{"http", "https_proxy=p", ""},
		{"https", "https_proxy=p", "https_proxy"},
		{"http", "http_proxy=p;no_proxy=localhost, 127.0.0.1", ""},
		{"http", "http_proxy=p;NO_PROXY=*", ""},
		{"http", "http_proxy=p;no_proxy=127.0.0.10,127.0.0.0/8", "http_proxy"},
		{"http", "http_proxy=p;no_proxy=localhost;NO_PROXY=127.0.0.1", "http_proxy"},
	} {
		u := &url.URL{Scheme: c.scheme, Host: "127.0.0.1:30021"}
		if got := proxyVariableFor(u, manifest.NewVariables(strings.Split(c.environ, ";"))); got != c.want {
			t.Errorf("proxyVariableFor(%s, %q) = %q, want %q", u, c.environ, got, c.want)
		}
	}
}

func TestProxyWarningsReadTheManifest(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		shell, environment string
		wantCount          int
	}{
		{"http_proxy=p", "{}", 1},
		{"http_proxy=p", "{no_proxy: 127.0.0.1}", 0},
		{"", "{http_proxy: p}", 1},
	} {
		part := "{command: x, environment: " + c.environment + "}"
		m, err := manifest.ReadText("m.yaml", []byte("functions: {api: "+part+"}\njobs: {report: "+part+"}"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := proxyWarnings("http://127.0.0.1:30021", []string{c.shell}, m); len(got) != c.wantCount {
			t.Errorf("proxyWarnings() with %q and %s = %q, want %d", c.shell, c.environment, got, c.wantCount)
		}
	}
}

func TestSharedPorts(t *testing.T) {
	t.Parallel()
	listening := func(port, replicaPort int) function.Specification {
		return function.Specification{Listen: []function.ListenPort{{Port: port, ReplicaPort: replicaPort}}}
	}
	fixed := function.Specification{Port: 6380}
	for _, c := range []struct {
		name string
		a, b function.Specification
		want []int
	}{
		{"no ports", function.Specification{}, listening(6380, 0), nil},
		{"the same fixed port", fixed, fixed, []int{6380}},
		{"other ports", fixed, function.Specification{Port: 6381}, nil},
		{"the other's edge port", fixed, listening(6380, 0), []int{6380}},
		{"the other's fixed port", listening(6380, 0), fixed, []int{6380}},
		{"the same port of a replica", listening(1, 2222), listening(2, 2222), []int{2222}},
	} {
		if got := sharedPorts(&c.a, &c.b); !slices.Equal(got, c.want) {
			t.Errorf("sharedPorts() with %s = %v, want %v", c.name, got, c.want)
		}
	}
}
