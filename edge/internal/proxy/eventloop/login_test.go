package eventloop_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access/trustedproxy"
	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// loginServers are replicas that log in a connection in two steps, like NTLM: credentials that end in "hello" get a
// challenge, and the next ones on that connection name the user. The response body is the connection's user. The
// path /x needs no login, and /denied responds with 401 even after one.
type loginServers struct {
	openLogins atomic.Int32 // connections that have seen credentials and are still open
}

type loginState struct {
	isChallenged bool
	user         string
}

type loginStateKey struct{}

func (s *loginServers) start(t *testing.T, count int) (addrs []string) {
	for range count {
		var states sync.Map
		server := httptest.NewUnstartedServer(http.HandlerFunc(s.serve))
		server.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
			state := &loginState{}
			states.Store(c, state)
			return context.WithValue(ctx, loginStateKey{}, state)
		}
		server.Config.ConnState = func(c net.Conn, connState http.ConnState) {
			if state, _ := states.Load(c); connState == http.StateClosed && state.(*loginState).isChallenged {
				s.openLogins.Add(-1)
			}
		}
		server.Start()
		t.Cleanup(server.Close)
		addrs = append(addrs, server.Listener.Addr().String())
	}
	return addrs
}

func (s *loginServers) serve(w http.ResponseWriter, r *http.Request) {
	state := r.Context().Value(loginStateKey{}).(*loginState)
	words := strings.Fields(strings.Join(r.Header["Authorization"], " "))
	switch {
	case len(words) == 0 || state.user != "":
	case state.isChallenged:
		state.user = words[len(words)-1]
	case words[len(words)-1] == "hello":
		state.isChallenged = true
		s.openLogins.Add(1)
	}
	controller := http.NewResponseController(w)
	_ = controller.EnableFullDuplex()
	w.Header().Set("Content-Length", fmt.Sprint(len(state.user)))
	if r.URL.Path == "/denied" || (state.user == "" && r.URL.Path != "/x") {
		w.WriteHeader(http.StatusUnauthorized)
	}
	fmt.Fprint(w, state.user)
	_ = controller.Flush() // before the body is read
	_, _ = io.Copy(io.Discard, r.Body)
}

func (s *loginServers) waitForOpenLogins(t *testing.T, want int32) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, fmt.Sprint(want, " connections with a login are open"), func() bool {
		return s.openLogins.Load() == want
	})
}

// forEachPathWithLogins is forEachHTTP1Path with three loginServers.
func forEachPathWithLogins(
	t *testing.T, test func(t *testing.T, e *testEdge, servers *loginServers, dial func(byte) *clientConn),
) {
	var serversByTest sync.Map
	forEachHTTP1Path(t, func(t *testing.T) []string {
		servers := &loginServers{}
		serversByTest.Store(t, servers)
		return servers.start(t, 3)
	}, func(t *testing.T, e *testEdge, dial func(byte) *clientConn) {
		servers, _ := serversByTest.Load(t)
		test(t, e, servers.(*loginServers), dial)
	})
}

// expectUser sends a GET with the given fields, and checks as whom the function served it.
func (client *clientConn) expectUser(user, path string, fields ...string) {
	client.t.Helper()
	request := strings.TrimSuffix(rawGET(path), "\r\n") + strings.Join(append(fields, "\r\n"), "\r\n")
	got := client.roundTrip(request)
	if got.body != user || (got.status != http.StatusOK && got.status != http.StatusUnauthorized) {
		client.t.Fatalf("%q: status %d as user %q, want %q", request, got.status, got.body, user)
	}
}

func TestLoginStaysWithItsCaller(t *testing.T) {
	t.Parallel()
	forEachPathWithLogins(t, func(t *testing.T, e *testEdge, servers *loginServers, dial func(byte) *clientConn) {
		e.setFunction("app", function.Specification{NumberParallelRequestPerPod: 10, NoWakePaths: []string{"/quiet"}})
		e.setFunction("other", function.Specification{NumberParallelRequestPerPod: 10})
		for _, scheme := range []string{
			"Authorization: NTLM ", "authorization:negotiate\t", "Authorization: Basic a\r\nAuthorization: Ntlm ",
			"Authorization: Basic a, NEGOTIATE ",
		} {
			alice, bob, anonymous := dial(externalCaller), dial(externalCaller), dial(externalCaller)
			alice.expectUser("", "/", scheme+"hello")
			bob.expectUser("", "/", scheme+"hello")
			alice.expectUser("alice", "/", scheme+"alice")
			bob.expectUser("bob", "/", scheme+"bob")
			for range 10 {
				anonymous.expectUser("", "/")
				alice.expectUser("alice", "/")
				bob.expectUser("bob", "/quiet")
				if got := alice.roundTrip("GET /function/other/x HTTP/1.1\r\nHost: e\r\n\r\n"); got.body != "" {
					t.Fatalf("GET of another function = %+v, want an empty body", got)
				}
			}
			_ = alice.Close()
			servers.waitForOpenLogins(t, 1)
			bob.expectUser("bob", "/", "Connection: close")
			servers.waitForOpenLogins(t, 0)
		}
	})
}

func TestLoginBehindTrustedProxyEndsWithHandshake(t *testing.T) {
	t.Parallel()
	forEachPathWithLogins(t, func(t *testing.T, _ *testEdge, servers *loginServers, dial func(byte) *clientConn) {
		const fromAlice, fromBob = "X-Forwarded-For: 192.0.2.1", "X-Forwarded-For: 192.0.2.2"
		proxy := dial(trustedProxy)
		proxy.expectUser("", "/", fromAlice, "Authorization: NTLM hello")
		proxy.expectUser("alice", "/denied", fromAlice, "Authorization: NTLM alice")
		for range 4 { // after a 401 the connection is still open, and logged in
			proxy.expectUser("", "/", fromAlice)
			proxy.expectUser("", "/", fromBob, "Authorization: NTLM bob")
		}
		proxy.expectUser("alice", "/", fromAlice, "Authorization: NTLM alice")
		servers.waitForOpenLogins(t, 0)
		proxy.expectUser("", "/", fromAlice, "Authorization: NTLM alice")
	})
}

func TestLoginBehindProxyThatDNSDoesNotShowYetIsNotShared(t *testing.T) {
	t.Parallel()
	config := edgetest.Config{ConfigureAPI: func(o *httpapi.Options) {
		o.AccessRules.NamedProxies = trustedproxy.NewResolver([]string{"proxy"}, nil, nil)
	}}
	proxy := startEdge(t, config, new(loginServers).start(t, 1)...).dial(t, externalCaller)
	proxy.expectUser("", "/", "X-Forwarded-For: 192.0.2.1", "Authorization: NTLM hello")
	proxy.expectUser("alice", "/", "X-Forwarded-For: 192.0.2.1", "Authorization: NTLM alice")
	proxy.expectUser("", "/", "X-Forwarded-For: 192.0.2.2")
}

func TestLoginSurvivesChallengeBeforeUpload(t *testing.T) {
	t.Parallel()
	forEachPathWithLogins(t, func(t *testing.T, _ *testEdge, _ *loginServers, dial func(byte) *clientConn) {
		body := strings.Repeat("b", 1<<20)
		// After a challenge, the edge waits one second for the body.
		edgetest.RetryAfterStall(t, time.Second, func(time.Duration) error {
			client := dial(externalCaller)
			client.send(fmt.Sprintf("POST /function/app/ HTTP/1.1\r\nHost: e\r\nAuthorization: NTLM hello\r\n"+
				"Content-Length: %d\r\n\r\n", len(body)))
			<-time.After(50 * time.Millisecond) // lets the challenge overtake the body
			if got := client.roundTrip(body); got.status != http.StatusUnauthorized || got.closesConn {
				return fmt.Errorf("%+v", got)
			}
			client.expectUser("alice", "/", "Authorization: NTLM alice")
			return nil
		})
	})
}

func TestLoginOfHTTP2CallerStaysWithIt(t *testing.T) {
	t.Parallel()
	servers := &loginServers{}
	e := startEdge(t, edgetest.Config{FastPath: true}, servers.start(t, 3)...)
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	alice, anonymous := &http.Transport{Protocols: &protocols}, &http.Transport{Protocols: &protocols}
	defer anonymous.CloseIdleConnections()
	userOf := func(caller *http.Transport, authorization ...string) string {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+e.Addr+"/function/app/", nil)
		r.Header["Authorization"] = authorization
		resp, err := caller.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		user, _ := io.ReadAll(resp.Body)
		return string(user)
	}
	userOf(alice, "Negotiate hello")
	userOf(alice, "Negotiate alice")
	for range 10 {
		if first, second := userOf(anonymous), userOf(alice); first != "" || second != "alice" {
			t.Fatalf("served as %q and %q", first, second)
		}
	}
	testkit.Eventually(t, 20*time.Second, "the login ends with its caller's connection", func() bool {
		alice.CloseIdleConnections()
		return servers.openLogins.Load() == 0
	})
}

func TestBoundConnectionsAreLimited(t *testing.T) {
	t.Parallel()
	const limit = 16
	servers := &loginServers{}
	proxy := startEdge(t, edgetest.Config{}, servers.start(t, 1)...).dial(t, trustedProxy)
	for i := range 2 * limit {
		proxy.expectUser("", "/", fmt.Sprint("X-Forwarded-For: 192.0.2.", i), "Authorization: NTLM hello")
	}
	servers.waitForOpenLogins(t, limit)
}

// Async calls, events and stream messages are all sent with upstream.RoundTrip.
func TestLoginOfStoredRequestEndsAtOnce(t *testing.T) {
	t.Parallel()
	servers := &loginServers{}
	pool := upstream.NewPool(upstream.Options{MaxIdlePerAddress: 1, IdleTimeout: time.Hour, MaxHeaderBytes: 64 << 10})
	defer pool.Close()
	request := upstream.RequestHeader{
		Method: "POST",
		Host:   "h",
		YieldFields: func(yield func(name, value string)) {
			yield("authorization", "ntlm hello")
		},
	}
	peer := upstream.Peer{Address: servers.start(t, 1)[0]}
	reuse := upstream.ReusePolicyFor(request.Method, false)
	err := upstream.RoundTrip(t.Context(), pool, peer, reuse, request, upstream.Body{}, func(*http.Response) {})
	if err != nil {
		t.Fatal(err)
	}
	servers.waitForOpenLogins(t, 0)
}
