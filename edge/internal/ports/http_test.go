package ports_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// startWeb starts an HTTP server that responds with its name and the request's host and path.
func startWeb(t *testing.T, name string) (port uint32) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		fmt.Fprintf(w, "%s got %s%s", name, r.Host, r.RequestURI)
	}))
	t.Cleanup(server.Close)
	return portOf(server.Listener.Addr().String())
}

func (f *fixture) client(source string) *http.Client {
	transport := &http.Transport{DialContext: dialerFrom(source).DialContext}
	f.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: testTimeout}
}

func (f *fixture) expectResponse(client *http.Client, port uint32, host, path string, status int, fragment string) {
	f.t.Helper()
	request, _ := http.NewRequestWithContext(f.t.Context(), http.MethodGet, "http://"+addressOf(port)+path, nil)
	request.Host = host
	resp, err := client.Do(request)
	if err != nil {
		f.t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, _ := io.ReadAll(resp.Body); resp.StatusCode != status || !strings.Contains(string(body), fragment) {
		f.t.Fatalf("GET %s%s: %d %s, want %d with %q", host, path, resp.StatusCode, body, status, fragment)
	}
}

func TestHTTPPortSendsEverythingToItsFunction(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]edgetest.Config{
		"net/http": {}, "fast path": {FastPath: true},
		"public listener with TLS": {ConfigureServer: func(o *serve.Options) {
			o.TLS = &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, io.EOF }}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t, config)
			first, second := &wire.PortGrant{Port: freePort(t)}, &wire.PortGrant{Port: freePort(t)}
			second.ReplicaPort = startWeb(t, "second")
			f.open(record("web", startWeb(t, "first"), first, second), "KeepPrefix", "true")
			http2 := f.client(internal)
			http2.Transport.(*http.Transport).Protocols = new(http.Protocols)
			http2.Transport.(*http.Transport).Protocols.SetUnencryptedHTTP2(true)
			for _, client := range []*http.Client{f.client(internal), http2} {
				for _, path := range []string{"/", "/health", "/status-functions", "/function/app/x?y", "/data/sets"} {
					f.expectResponse(client, first.Port, "backend:80", path, http.StatusOK, "first got backend:80"+path)
					f.expectResponse(client, second.Port, "app.example.com", path, http.StatusOK,
						"second got app.example.com"+path)
				}
			}
		})
	}
}

func TestHTTPPortAppliesFunctionsAccessRules(t *testing.T) {
	t.Parallel()
	f, web := start(t, edgetest.Config{FastPath: true}), startWeb(t, "web")
	for i, c := range []struct {
		annotation, value, path string
		externalStatus          int
	}{
		{"DefaultVisibility", "Private", "/", http.StatusNotFound},
		{"PathsStartWithVisibility", "Private:/admin", "/admin/x", http.StatusNotFound},
		{"PathsStartWithVisibility", "Private:/admin", "/shop", http.StatusOK},
		{"RequireKey", "true", "/", http.StatusUnauthorized},
	} {
		grant := &wire.PortGrant{Port: freePort(t)}
		f.open(record(fmt.Sprint("web-", i), web, grant), c.annotation, c.value)
		f.expectResponse(f.client(external), grant.Port, "", c.path, c.externalStatus, "")
		f.expectResponse(f.client(internal), grant.Port, "", c.path, http.StatusOK, "web got")
	}
}

func TestHTTPPortRefusesUnknownHostsInStrictMode(t *testing.T) {
	t.Parallel()
	f := start(t, edgetest.Config{ConfigureAPI: func(o *httpapi.Options) { o.StrictOrigins = true }})
	grant, client := &wire.PortGrant{Port: freePort(t)}, f.client(internal)
	f.open(record("web", startWeb(t, "web"), grant), "Host", "web.example.com", "OwnHosts", "tunnel.example.com")
	for _, host := range []string{"", "localhost:3000", "web.localhost", "web.example.com", "tunnel.example.com"} {
		f.expectResponse(client, grant.Port, host, "/", http.StatusOK, "web got")
	}
	for _, host := range []string{"rebound.example.org", "app.example.com"} {
		f.expectResponse(client, grant.Port, host, "/", http.StatusForbidden, host)
	}
}

func TestKeepAliveConnectionDoesNotOutliveGrant(t *testing.T) {
	t.Parallel()
	f := start(t, edgetest.Config{FastPath: true})
	grant, client := &wire.PortGrant{Port: freePort(t), ReplicaPort: startWeb(t, "a")}, f.client(external)
	f.open(record("a", 1, grant))
	f.eventually("the event loop serves the port", func() bool {
		f.expectResponse(client, grant.Port, "", "/", http.StatusOK, "a got")
		return f.Loops == nil || f.Loops.CompletedCalls() > 3
	})
	f.open(record("b", startWeb(t, "b"), &wire.PortGrant{Port: grant.Port}))
	f.apply(record("a", 1))
	f.expectResponse(client, grant.Port, "", "/", http.StatusNotFound, "")
	f.expectResponse(client, grant.Port, "", "/", http.StatusOK, "b got")
}

func TestHTTPPortsShareConnectionLimit(t *testing.T) {
	t.Parallel()
	f := start(t, edgetest.Config{FastPath: true, ConfigureServer: func(o *serve.Options) { o.MaxConns = 1 }})
	grant := &wire.PortGrant{Port: freePort(t)}
	f.open(record("web", startWeb(t, "web"), grant))
	f.dial(external, portOf(f.Addr))
	f.dial(external, grant.Port)
	f.eventually("one connection is turned away", func() bool { _, evicted := f.Server.Conns(); return evicted == 1 })
}

func TestStoredCallRemembersItsPort(t *testing.T) {
	t.Parallel()
	f, grant := start(t, edgetest.Config{}), &wire.PortGrant{Port: freePort(t), ReplicaPort: 9000}
	web := f.open(record("web", 8000, grant))
	r := httptest.NewRequest(http.MethodPost, "/", nil)
	r.Header.Set("Slimfaas-Edge-Port", fmt.Sprint(grant.Port))
	stored := message.NewStoredRequest(r, "/", "", nil, "/", false)
	if message.EdgePortOf(stored, web) != nil {
		t.Error("the caller's header chose the port")
	}
	if got := message.EdgePortOf(message.WithEdgePort(stored, web.Ports()[0]), web); got != web.Ports()[0] {
		t.Errorf("got port %+v, want %+v", got, web.Ports()[0])
	}
}

func TestTCPOnlyFunctionHasNoHTTPRoutes(t *testing.T) {
	t.Parallel()
	f, web := start(t, edgetest.Config{FastPath: true}), startWeb(t, "web")
	f.apply(record("db", web), "Listen", "5432/tcp")
	f.apply(record("both", web), "Listen", "5432/tcp,8080")
	f.expectResponse(f.client(internal), portOf(f.Addr), "", "/function/db/", http.StatusNotFound, "")
	f.expectResponse(f.client(internal), portOf(f.Addr), "", "/status-function/db", http.StatusOK, "db")
	f.expectResponse(f.client(internal), portOf(f.Addr), "", "/function/both/", http.StatusOK, "web got")
}
