package ports_test

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/ports"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/httpserver"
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
		"public port with TLS": {ConfigureServer: func(o *httpserver.Options) {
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
	f := start(t, edgetest.Config{FastPath: true, ConfigureServer: func(o *httpserver.Options) { o.MaxConns = 1 }})
	grant := &wire.PortGrant{Port: freePort(t)}
	f.open(record("web", startWeb(t, "web"), grant))
	f.dial(external, portOf(f.Addr))
	f.dial(external, grant.Port)
	f.eventually("one connection is turned away", func() bool { _, evicted := f.Server.Conns(); return evicted == 1 })
}

func TestStoredCallKeepsItsReplicaPort(t *testing.T) {
	t.Parallel()
	f := &fixture{Edge: edgetest.Start(t, edgetest.Config{}), t: t} // without listeners, so that any port number will do
	f.manager = ports.New(ports.Options{Functions: f.Functions})
	for name, c := range map[string]struct {
		acceptedOn *replica.Port
		grants     []*wire.PortGrant // at the time of delivery
		want       int               // 0 if the attempt fails
	}{
		"unchanged":  {&replica.Port{Number: 1, ReplicaPort: 9000}, []*wire.PortGrant{{Port: 1, ReplicaPort: 9000}}, 9000},
		"renumbered": {&replica.Port{Number: 2, ReplicaPort: 9000}, []*wire.PortGrant{{Port: 1, ReplicaPort: 9000}}, 9000},
		"redirected": {&replica.Port{Number: 1, ReplicaPort: 9000}, []*wire.PortGrant{{Port: 1}}, 0},
		"removed":    {&replica.Port{Number: 1, ReplicaPort: 9000}, nil, 0},
		"now TCP": {
			&replica.Port{Number: 1, ReplicaPort: 9000}, []*wire.PortGrant{{Port: 1, ReplicaPort: 9000, Tcp: true}}, 0,
		},
		"first port by default": {&replica.Port{Number: 1}, []*wire.PortGrant{{Port: 1, ReplicaPort: 9000}}, 8000},
		"first port by number":  {&replica.Port{Number: 1, ReplicaPort: 8000}, nil, 8000},
		"only caller's header":  {nil, []*wire.PortGrant{{Port: 1, ReplicaPort: 9000}}, 8000},
	} {
		r := httptest.NewRequest(http.MethodPost, "/", nil)
		r.Header.Set("Slimfaas-Edge-Port", "1:9000")
		stored := storedrequest.WithEdgePort(storedrequest.NewStoredRequest(r, "/", "", nil, "/", false), c.acceptedOn)
		lease, ok := f.apply(record("web", 8000, c.grants...)).TryLeaseNamedReplica("web-0", loadreport.Delivery)
		if !ok {
			t.Fatal("no replica")
		}
		err := storedrequest.UseStoredPort(lease, stored)
		if (err != nil) != (c.want == 0) || err == nil && lease.Port != c.want {
			t.Errorf("%s: port %d and error %v, want port %d", name, lease.Port, err, c.want)
		}
		lease.End()
	}
}

func TestHTTPPortShowsWaitingPage(t *testing.T) {
	t.Parallel()
	f, grant := start(t, edgetest.Config{FastPath: true}), &wire.PortGrant{Port: freePort(t)}
	f.open(record("web", 0, grant), "WaitingPage", "true")
	c := f.dial(external, grant.Port)
	responses := bufio.NewReader(c)
	browse := func(status int, fragment string) {
		t.Helper()
		_, _ = io.WriteString(c, "GET /cart HTTP/1.1\r\nHost: localhost\r\nSec-Fetch-Mode: navigate\r\n\r\n")
		resp, err := http.ReadResponse(responses, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if body, _ := io.ReadAll(resp.Body); resp.StatusCode != status || !strings.Contains(string(body), fragment) {
			t.Fatalf("got %d %s, want %d with %q", resp.StatusCode, body, status, fragment)
		}
	}
	browse(http.StatusServiceUnavailable, "web is waking")
	f.apply(record("web", startWeb(t, "web"), grant), "WaitingPage", "true")
	browse(http.StatusOK, "web got localhost/cart")
}

func TestHTTPPortCarriesWebSocket(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		fmt.Fprintf(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n%s",
			r.Header.Get("Upgrade"), r.RequestURI)
		_, _ = io.Copy(c, buffered)
	}))
	t.Cleanup(server.Close)
	f := start(t, edgetest.Config{FastPath: true})
	grant := &wire.PortGrant{Port: freePort(t), ReplicaPort: portOf(server.Listener.Addr().String())}
	web := f.open(record("web", 0, grant))
	c := f.dial(external, grant.Port)
	_, _ = io.WriteString(c, "GET /ws HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
	f.eventually("the handshake is held", func() bool { return web.Load().Pending() == 1 })
	f.apply(record("web", startWeb(t, "first"), grant))
	stream := bufio.NewReader(c)
	resp, err := http.ReadResponse(stream, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	const frame = "\x81\x82\x00\x00\x00\x00hi"
	_, _ = io.WriteString(c, frame)
	got := make([]byte, len("/ws"+frame))
	_, err = io.ReadFull(stream, got)
	if resp.StatusCode != http.StatusSwitchingProtocols || err != nil || string(got) != "/ws"+frame {
		t.Errorf("got status %d, then %q and error %v", resp.StatusCode, got, err)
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
