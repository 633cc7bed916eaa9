package command

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/program"
)

// runCommand runs the edge's command line and returns its exit code.
func runCommand(args, environ []string, in io.Reader, out, err io.Writer) int {
	return edgeProgram().Do(context.Background(), args, program.Terminal{Environ: environ, In: in, Out: out, Err: err})
}

func TestCommands(t *testing.T) {
	t.Parallel()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Method + " " + r.URL.Path {
		case "GET /":
			_, _ = w.Write(
				[]byte(`{"Functions":[{"Name":"fib","State":"Ready","NumberReady":1,"NumberRequested":2,"Visibility":"Public","Reason":"calls"}]}`))
		case "GET /ready":
		default:
			http.Error(w, "{}", http.StatusNotFound)
		}
	}))
	defer srv.Close()
	_, port, _ := net.SplitHostPort(srv.Listener.Addr().String())
	environ := []string{"EDGE_INTERNAL_ADDRESS=:" + port, "EDGE_ADMIN_ADDRESS=:" + port}
	for _, c := range []struct {
		args     string
		code     int
		out, err string
	}{
		{"ls", 0, "fib       Ready  1/2    Public      calls", ""},
		{"status", 0, `"NumberRequested": 2`, ""},
		{"explain nope", 1, "", `edge: explain: function "nope" not found; ` + "`edge ls` lists the functions\n"},
		{"dead-letters purge fib", 2, "", "--all"},
		{"call --help", 0, "edge call api /hello/world", ""},
		{"health", 0, "", ""},
		{"version", 0, "edge ", ""},
		{"config-doc", 0, "| `EDGE_QUEUE_API` |", ""},
		{"--help", 0, "usage: edge", ""},
		{"nonsense", 2, "", "unknown command"},
	} {
		var out, err bytes.Buffer
		code := runCommand(strings.Fields(c.args), environ, strings.NewReader("from standard input"), &out, &err)
		if code != c.code {
			t.Errorf("exit code of edge %s = %d, want %d; stderr: %s", c.args, code, c.code, err.String())
		}
		if !strings.Contains(out.String(), c.out) {
			t.Errorf("stdout of edge %s = %q, want it to contain %q", c.args, out.String(), c.out)
		}
		if !strings.Contains(err.String(), c.err) {
			t.Errorf("stderr of edge %s = %q, want it to contain %q", c.args, err.String(), c.err)
		}
	}
}

func TestLinkNamedSlimFaasHasOnlyClientCommands(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args, want string
		wantStatus int
	}{
		{"", "such as up and validate", 0},
		{"call --help", "slimfaas call api /hello/world", 0},
		{"version", "slimfaas ", 0},
		{"validate", "unknown command", 2},
		{"pre-uninstall", "unknown command", 2},
	} {
		var out bytes.Buffer
		status := runAsCLI(t.Context(), strings.Fields(c.args), program.Terminal{Out: &out, Err: &out})
		if status != c.wantStatus || !strings.Contains(out.String(), c.want) {
			t.Errorf("slimfaas %s = %d %q, want %d with %q", c.args, status, &out, c.wantStatus, c.want)
		}
	}
}

func TestClientUsesURLAndKeyFromEnvironment(t *testing.T) {
	t.Parallel()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.URL.Path, " ", r.Header.Get("SlimFaas-Api-Key"))
	}))
	defer srv.Close()
	var out, err bytes.Buffer
	environ := []string{"SLIMFAAS_URL=" + srv.URL + "/", "SLIMFAAS_API_KEY=the-key"}
	if code := runCommand([]string{"call", "fib"}, environ, nil, &out, &err); code != 0 {
		t.Errorf("exit code of call fib = %d, want 0; stderr: %s", code, err.String())
	}
	if got, want := out.String(), "/function/fib/ the-key"; got != want {
		t.Errorf("output of call fib = %q, want %q", got, want)
	}
	if code := runCommand([]string{"ls"}, []string{"SLIMFAAS_URL=ftp://localhost:5000"}, nil, &out, &err); code != 1 {
		t.Errorf("exit code of ls with an ftp URL = %d, want 1", code)
	}
	if !strings.Contains(err.String(), "SLIMFAAS_URL") {
		t.Errorf("stderr of ls with an ftp URL = %q, want it to name SLIMFAAS_URL", err.String())
	}
}

// The edge must report all configuration errors at once, and must refuse unencrypted connections to a queue
// on another machine unless EDGE_INSECURE is set.
func TestInvalidConfigurationIsReported(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		environ []string
		want    []string
	}{
		"required settings missing": {nil, []string{"EDGE_QUEUE_API", "EDGE_BUS_URLS"}},
		"invalid trusted proxy and zero limit": {[]string{
			"SlimFaas__TrustedProxies__0=10.0.0.256", "EDGE_PARKED_TOTAL=0",
		}, []string{`SlimFaas__TrustedProxies=\"10.0.0.256\"`, "EDGE_PARKED_TOTAL"}},
		"host name with a path": {[]string{
			"EDGE_QUEUE_API=http://127.0.0.1:1", "EDGE_BUS_URLS=nats://127.0.0.1:1",
			"EDGE_OWN_HOSTS=https://edge.example.com/faas",
		}, []string{"EDGE_OWN_HOSTS", "edge.example.com/faas"}},
		"TLS URLs without certificates": {[]string{
			"EDGE_QUEUE_API=https://127.0.0.1:3263", "EDGE_BUS_URLS=tls://127.0.0.1:4222",
		}, []string{"https://127.0.0.1:3263 requires TLS", "tls://127.0.0.1:4222 requires TLS"}},
		"remote queue without TLS": {[]string{
			"EDGE_QUEUE_API=http://queue-0:3263", "EDGE_BUS_URLS=nats://10.0.0.1:4222",
		}, []string{"queue-0:3263", "10.0.0.1:4222", "EDGE_INSECURE"}},
		"missing secrets directory": {[]string{
			"EDGE_QUEUE_API=http://127.0.0.1:1", "EDGE_BUS_URLS=nats://127.0.0.1:1", "EDGE_SECRETS_DIR=/nowhere",
		}, []string{"token-edge"}},
	} {
		var out, err bytes.Buffer
		if code := runCommand(nil, append(c.environ, "LOG_FORMAT=json"), nil, &out, &err); code != 1 {
			t.Errorf("%s: exit code = %d, want 1", name, code)
		}
		for _, w := range c.want {
			if !strings.Contains(err.String(), w) {
				t.Errorf("%s: nothing about %s in %s", name, w, err.String())
			}
		}
	}
}

func TestOwnHostsAcceptURLsAndPorts(t *testing.T) {
	t.Parallel()
	c := config{Access: app.Access{OwnHosts: []string{"https://Edge.example.com/", "faas.example.com:8443"}}}
	o, err := c.appOptions()
	if err != nil {
		t.Fatalf("appOptions(): %v", err)
	}
	for _, want := range []string{"edge.example.com", "faas.example.com"} {
		if !slices.Contains(o.AccessRules.EdgeHostNames, want) {
			t.Errorf("EdgeHostNames = %q, want %q among them", o.AccessRules.EdgeHostNames, want)
		}
	}
}
