package ports_test

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const frontend = "127.0.0.6"

// servers are the three ways in which an edge serves a request.
var servers = map[string]edgetest.Config{
	"net/http":   {},
	"event loop": {FastPath: true},
	"fast path":  {ConfigureServer: func(o *httpserver.Options) { o.Plain = true }},
}

func (f *fixture) applyFrontend(annotations ...string) {
	rec := record("frontend", 1)
	rec.Replicas[0].Identity = &wire.Identity{Addresses: []*wire.OwnAddress{{Ip: frontend}}}
	f.apply(rec, annotations...)
}

// get sends a request whose header fields have the form "Name: value".
func (f *fixture) get(client *http.Client, port uint32, path string, fields ...string) (status int, body string) {
	f.t.Helper()
	request, _ := http.NewRequestWithContext(f.t.Context(), http.MethodGet, "http://"+addressOf(port)+path, nil)
	for _, field := range fields {
		name, value, _ := strings.Cut(field, ": ")
		request.Header.Set(name, value)
	}
	request.Host = cmp.Or(request.Header.Get("Host"), "backend")
	resp, err := client.Do(request)
	if err != nil {
		f.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text)
}

func TestRelayKeepsThreeForwardingHeaders(t *testing.T) {
	t.Parallel()
	sent := []string{
		"X-Forwarded-For: 192.0.2.7", "X-Forwarded-Proto: https", "X-Forwarded-Host: shop.example",
		"X-Forwarded-Prefix: /x", "X-Forwarded-User: admin", "X-Real-Ip: 192.0.2.7", "Forwarded: for=192.0.2.7",
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, field := range sent {
			name, _, _ := strings.Cut(field, ": ")
			fmt.Fprint(w, r.Header[name])
		}
	}))
	t.Cleanup(server.Close)
	for name, config := range servers {
		f := start(t, config)
		grant := &wire.PortGrant{Port: freePort(t)}
		f.open(record("backend", portOf(server.Listener.Addr().String()), grant))
		client := f.client(frontend)
		expect := func(port uint32, path, want string) {
			t.Helper()
			for range 5 { // the event loop needs an established connection to the replica
				if _, got := f.get(client, port, path, sent...); got != want+"[][][]" {
					t.Fatalf("%s: the function got %s, want %s", name, got, want)
				}
			}
		}
		f.applyFrontend()
		f.eventually("the event loop, if there is one, has served a call", func() bool {
			expect(grant.Port, "/", "[192.0.2.7, 127.0.0.6][https][shop.example][/]")
			return f.Loops == nil || f.Loops.CompletedCalls() > 0
		})
		if address := f.API.UntrustedProxy(); address != "" {
			t.Errorf("%s: doctor would advise trusting %s", name, address)
		}
		expect(portOf(f.Addr), "/function/backend/", "[127.0.0.6][http][backend][/function/backend]")
		f.applyFrontend("DefaultTrust", "Untrusted")
		expect(grant.Port, "/", "[127.0.0.6][http][backend][/]")
	}
}

func TestRelayedRequestsAndAccessRules(t *testing.T) {
	t.Parallel()
	const (
		browser = "User-Agent: Mozilla/5.0"
		proxied = "X-Forwarded-For: " + internal
		own     = "User-Agent: frontend"
	)
	private := []string{"DefaultVisibility", "Private"}
	privatePath := []string{"DefaultVisibility", "Private", "PathsStartWithVisibility", "Private:/admin"}
	keyed := []string{"DefaultVisibility", "Private", "RequireKey", "true"}
	f := start(t, edgetest.Config{FastPath: true})
	f.applyFrontend()
	web := startWeb(t, "web")
	for i, c := range []struct {
		annotations         []string
		source, field, path string
		wantStatus          int
		isReported          bool // doctor names the frontend
	}{
		{private, frontend, browser, "/", 200, false},
		{private, frontend, "Sec-Fetch-Site: cross-site", "/", 200, false},
		{private, frontend, "X-Forwarded-For: 192.0.2.7", "/", 200, false},
		{private, external, "X-Forwarded-For: " + frontend, "/", 404, false},
		{private, "127.0.0.1", browser, "/", 404, false}, // local processes share this address with browsers
		{privatePath, frontend, browser, "/", 200, false},
		{privatePath, frontend, browser, "/admin", 404, false},
		{privatePath, frontend, browser, "/%41dmin", 404, false},
		{privatePath, frontend, proxied, "/", 200, false},
		{privatePath, frontend, proxied, "/admin", 404, true},
		{privatePath, frontend, "X-Forwarded-For: ", "/admin", 404, true},
		{privatePath, frontend, own, "/admin", 200, false},
		{privatePath, frontend, "X-Real-Ip: 192.0.2.7", "/admin", 200, false},
		{privatePath, frontend, "Via: 1.1 frontend", "/admin", 200, false},
		{privatePath, internal, proxied, "/admin", 200, false}, // a gateway that is no replica
		{keyed, frontend, browser, "/", 401, false},
		{keyed, frontend, proxied, "/", 401, true},
		{keyed, frontend, own, "/", 200, false},
		{[]string{"PathsStartWithVisibility", "Private:/*/admin"}, frontend, browser, "/x/admin", 404, false},
		{[]string{"PathsStartWithVisibility", "Private:/*/admin"}, frontend, proxied, "/x/admin", 404, true},
		{[]string{"RequireKeys", "true"}, frontend, browser, "/", 404, false},
		{[]string{"RequireKeys", "true"}, frontend, proxied, "/", 404, true},
	} {
		grant := &wire.PortGrant{Port: freePort(t)}
		name := fmt.Sprint("backend-", i)
		f.open(record(name, web, grant), c.annotations...)
		status, _ := f.get(f.client(c.source), grant.Port, c.path, c.field)
		isReported := slices.ContainsFunc(f.Functions.ForwardedRefusals(time.Now()), func(r *wire.Refusal) bool {
			return r.GetFunction() == name && r.GetCaller() == "frontend"
		})
		if status != c.wantStatus || isReported != c.isReported {
			t.Errorf("%q, %s from %s with %q: status, reported = %d, %t, want %d, %t",
				c.annotations, c.path, c.source, c.field, status, isReported, c.wantStatus, c.isReported)
		}
		f.apply(record(name, web), private...)
	}
	if got := f.Functions.ForwardedRefusals(time.Now()); len(got) > 0 {
		t.Errorf("refusals after the rules were removed = %v, want none", got)
	}
}

// A frontend may send its own calls and its visitors' on one connection, whose identity the edge caches.
func TestForwardedCallOnConnectionOfOwnCalls(t *testing.T) {
	t.Parallel()
	web := startWeb(t, "web")
	for name, config := range servers {
		f := start(t, config)
		f.applyFrontend()
		grant := &wire.PortGrant{Port: freePort(t)}
		f.open(record("backend", web, grant), "PathsStartWithVisibility", "Private:/admin")
		client := f.client(frontend)
		for port, path := range map[uint32]string{grant.Port: "/admin", portOf(f.Addr): "/function/backend/admin"} {
			for range 3 {
				for range 5 { // the event loop needs an established connection to the replica
					if got, _ := f.get(client, port, path); got != http.StatusOK {
						t.Fatalf("%s: status of the frontend's own call to %s = %d, want 200", name, path, got)
					}
				}
				if got, _ := f.get(client, port, path, "X-Forwarded-For: 192.0.2.7"); got != http.StatusNotFound {
					t.Fatalf("%s: status of a forwarded call to %s = %d, want 404", name, path, got)
				}
			}
		}
	}
}

func TestServiceNameIsTrustedOnItsOwnPort(t *testing.T) {
	t.Parallel()
	f := start(t, edgetest.Config{FastPath: true})
	api := &wire.PortGrant{Port: freePort(t), Service: "api:8080"}
	rec := record("backend", startWeb(t, "web"), api, &wire.PortGrant{Port: freePort(t), Service: "other:8080"})
	rec.Namespace = "shop"
	f.open(rec, "DefaultVisibility", "Private")
	client := f.client(internal)
	for fields, want := range map[string]int{
		"Host: api.shop:8080": 200, "Host: API.shop.": 200,
		"Host: other.shop": 404, "Host: backend.shop": 404, "Host: api.blog": 404, "Host: api.shop.example": 404,
		"Host: api.shop, User-Agent: Mozilla/5.0": 404, "Host: api.shop, Sec-Fetch-Site: none": 404,
	} {
		if got, _ := f.get(client, api.Port, "/", strings.Split(fields, ", ")...); got != want {
			t.Errorf("%s: status %d, want %d", fields, got, want)
		}
	}
	f.expectResponse(f.client(external), api.Port, "api.shop", "/", http.StatusNotFound, "")
	f.expectResponse(client, portOf(f.Addr), "api.shop", "/function/backend/", http.StatusNotFound, "")
}

func TestUsersOfRelayShareNoLogin(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.RemoteAddr)
	}))
	t.Cleanup(server.Close)
	f := start(t, edgetest.Config{FastPath: true})
	f.applyFrontend()
	grant := &wire.PortGrant{Port: freePort(t)}
	f.open(record("backend", portOf(server.Listener.Addr().String()), grant))
	for field, wantKept := range map[string]bool{
		"User-Agent: frontend": true, "User-Agent: Mozilla/5.0": false, "Via: 1.1 frontend": false,
		"X-Forwarded-For: 192.0.2.7": false, "X-Real-Ip: 192.0.2.7": false, "Forwarded: for=192.0.2.7": false,
	} {
		client := f.client(frontend)
		_, loggedIn := f.get(client, grant.Port, "/", field, "Authorization: Negotiate dXNlcg==")
		if _, next := f.get(client, grant.Port, "/", field); (next == loggedIn) != wantKept {
			t.Errorf("%s: logged in on %s, and the next request came on %s", field, loggedIn, next)
		}
	}
}
