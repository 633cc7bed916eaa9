package eventloop_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// clientConn is a caller's keep-alive connection to the edge.
type clientConn struct {
	net.Conn
	t  testing.TB
	in *bufio.Reader
}

// dial connects from 127.0.0.n. See sendAllFrom for the meaning of n.
func (e *edge) dial(t testing.TB, n byte) *clientConn {
	t.Helper()
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, n)}}
	c, err := from.DialContext(t.Context(), "tcp", e.Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return &clientConn{Conn: c, t: t, in: bufio.NewReader(c)}
}

// reply is a response with its body. Status 0 means that the connection was closed.
type reply struct {
	status int
	header http.Header
	body   string
	closes bool
}

// the next read reports any error
func (client *clientConn) send(request string) { _, _ = io.WriteString(client, request) }

func (client *clientConn) read() reply {
	response, err := http.ReadResponse(client.in, nil)
	if err != nil {
		return reply{}
	}
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return reply{}
	}
	response.Header.Del("Date")
	return reply{response.StatusCode, response.Header, string(body), response.Close}
}

func (client *clientConn) roundTrip(request string) reply {
	client.send(request)
	return client.read()
}

// warmUp repeats a request until the event loop has served it three times in a row. The loop then owns the
// connection and has cached the parsed request.
func (e *edge) warmUp(client *clientConn, request string) {
	client.t.Helper()
	if e.Loops == nil {
		client.t.Skip("only Linux has the event loop")
	}
	for attempts, consecutive := 0, 0; consecutive < 3; attempts++ {
		before := e.Loops.CompletedCalls()
		if got := client.roundTrip(request); got.status != http.StatusOK || attempts > 10_000 {
			client.t.Fatalf("call %d before the event loop has the connection: %+v", attempts, got)
		}
		consecutive++
		if e.Loops.CompletedCalls() == before {
			consecutive = 0
		}
	}
}

func (e *edge) setFunction(name string, spec function.Specification) {
	record := proto.CloneOf(e.Record)
	record.Name = name
	e.Functions.Apply(record, &spec)
}

const (
	partnerKey = "the-key-of-a-partner"
	otherKey   = "the-key-of-somebody-else"
)

func loadKeys(t testing.TB) (keys *apikey.Keys, file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(file, []byte("partner "+partnerKey+"\nother "+otherKey+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	keys, err := apikey.Open(file, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return keys, file
}

// runInBackground runs a component of the edge until the test ends.
func runInBackground(t *testing.T, run func(context.Context) error) {
	var running sync.WaitGroup
	running.Go(func() { _ = run(t.Context()) })
	t.Cleanup(running.Wait)
}

// requestParts lists the parts of a request, each with values that the edge treats differently. The first
// value is the default, and an empty value omits the header field.
var requestParts = []struct {
	name   string
	values []string
}{
	{"method", []string{"POST", "GET", "PUT", "OPTIONS"}},
	{"function", []string{"app", "locked", "sticky", "fixed", "whole", "nobody"}},
	{"path", []string{"/x", "/private", "/a/../private", "/hooks", "/quiet", "/redirect", "/ours", "/x?a=1", "/x?", ""}},
	{"body", []string{"hi", "ho", "", "longer", strings.Repeat("x", 200)}},
	{"Host", []string{"e", "app.example.com", "fixed.example.com", "nobody.example.com", "127.0.0.1"}},
	{"X-Forwarded-For", []string{"", "127.0.0.4", "203.0.113.7", "unknown"}},
	{"X-Forwarded-Prefix", []string{"", "/shop"}},
	{"X-Real-Ip", []string{"", "127.0.0.4"}},
	{"Origin", []string{"", "https://shop.example", "https://other.example"}},
	{"Access-Control-Request-Method", []string{"", "PUT"}},
	{"Sec-Fetch-Site", []string{"", "none", "cross-site"}},
	{"User-Agent", []string{"curl", "Mozilla/5.0", "Uptime"}},
	{"Accept", []string{"", "text/html"}},
	{"Authorization", []string{"", "Bearer " + partnerKey, "Bearer " + otherKey, "Basic eDp5"}},
	{"Slimfaas-Api-Key", []string{"", partnerKey, otherKey}},
	{"Cookie", []string{"", "slimfaas-replica=0123456789abcdef"}},
	{"X-Session", []string{"", "abc", "0123456789abcdef~abc"}},
	{"X-Verify", []string{"", "1"}},
	{"Prefer", []string{"", "wait=1"}},
	{"Connection", []string{"", "keep-alive", "X-Session"}},
}

// buildRequest returns a raw request from one value for each of requestParts.
func buildRequest(values []string) string {
	target := "/function/" + values[1] + values[2]
	if strings.HasSuffix(values[4], ".example.com") {
		target = values[2]
	}
	request := values[0] + " " + target + " HTTP/1.1\r\n"
	for i := 4; i < len(requestParts); i++ {
		if values[i] != "" {
			request += requestParts[i].name + ": " + values[i] + "\r\n"
		}
	}
	return fmt.Sprintf("%sContent-Length: %d\r\n\r\n%s", request, len(values[3]), values[3])
}

// FuzzOneValueChanges repeats a request, changes one value, and changes it back. The caller and the function
// must see the same with the event loop as with net/http alone.
func FuzzOneValueChanges(f *testing.F) {
	usual := make([]byte, len(requestParts))
	for part, field := range requestParts {
		for i, value := range field.values {
			f.Add(byte(2+(part+i)%3), usual, byte(part), value)
			for called := range 5 { // from this value to the usual one, and for each function
				choice := bytes.Clone(usual)
				choice[1], choice[part] = byte(called), byte(i)
				f.Add(byte(2+(called+i)%3), choice, byte(part), field.values[0])
			}
		}
	}
	keys, _ := loadKeys(f)
	rigs := newRigs(f, func(fast bool, address string) *edge {
		e := startEdge(f, edgetest.Config{FastPath: fast, ConfigureAPI: func(o *httpapi.Options) {
			o.Keys, o.Cors = keys, validate.NewCors("https://shop.example")
		}}, address)
		e.setFunction("locked", function.Specification{RequireKey: true, KeyHolders: []string{"partner"}, MaxBodySize: 100})
		e.setFunction("sticky", function.Specification{SessionAffinity: "header:X-Session"})
		e.setFunction("whole", function.Specification{KeepPrefix: true, PreserveHost: true, SessionAffinity: "cookie"})
		e.setFunction("fixed", function.Specification{
			FixPaths: true, WaitingPage: true, Hosts: []string{"fixed.example.com"},
			AsyncPaths: []string{"hooks"}, AsyncExcept: []function.RequestFilter{{Header: "X-Verify"}},
			NoWakePaths: []string{"quiet"}, NoWakeUserAgents: []string{"uptime"},
		})
		return e
	})
	f.Fuzz(func(t *testing.T, from byte, choice []byte, part byte, value string) {
		if len(value) > 1000 || strings.ContainsAny(value, "\r\n") {
			return // FuzzFastPathMatchesNetHTTP covers the framing
		}
		values := make([]string, len(requestParts))
		for i, field := range requestParts {
			values[i] = field.values[0]
			if i < len(choice) {
				values[i] = field.values[int(choice[i])%len(field.values)]
			}
		}
		before := buildRequest(values)
		values[int(part)%len(requestParts)] = value
		if values[0] == http.MethodHead {
			return // the response reader would wait for a body
		}
		after := buildRequest(values)
		backend, fast, slow := rigs.acquire(t)
		var seen [2][]string
		for i, e := range []*edge{fast, slow} {
			client := e.dial(t, 2+(from+1)%3)
			for _, request := range []string{get("/first"), before, before, before, after, before, after, after, after} {
				got := client.roundTrip(request)
				seen[i] = append(append(seen[i], fmt.Sprintf("%+v", got)), backend.takeRequests()...)
				if got.status == 0 || got.closes {
					break
				}
			}
			_ = client.Conn.(*net.TCPConn).SetLinger(0) // an hour of fuzzing would use up the ports
		}
		if !slices.Equal(seen[0], seen[1]) {
			t.Errorf("%q, then %q\nwith the loop\n%s\nwithout\n%s",
				before, after, strings.Join(seen[0], "\n"), strings.Join(seen[1], "\n"))
		}
	})
}

func TestRepeatedRequestSeesFunctionTableChanges(t *testing.T) {
	t.Parallel()
	backend := newRecorder(t)
	private := function.Specification{DefaultVisibility: function.Private}
	setCallerReplica := func(e *edge, state wire.ReplicaState) {
		e.Functions.Apply(&wire.FunctionRecord{Name: "neighbor", Replicas: []*wire.Replica{
			{Name: "neighbor-0", Host: "127.0.0.2", Ports: []uint32{1}, State: state},
		}}, &function.Specification{DefaultTrust: function.Trusted})
	}
	for name, c := range map[string]struct {
		before, change func(*edge)
		status         int
		wantForwarded  string
	}{
		"the function becomes private": {change: func(e *edge) { e.setFunction("app", private) }, status: 404},
		"the function is deleted": {status: 404, change: func(e *edge) {
			e.Functions.Apply(&wire.FunctionRecord{Name: "app", Deleted: true}, nil)
		}},
		"the function wants a key": {status: 401, change: func(e *edge) {
			e.setFunction("app", function.Specification{RequireKey: true})
		}},
		"the function wants whole paths": {status: 200, wantForwarded: "GET /function/app/x ", change: func(e *edge) {
			e.setFunction("app", function.Specification{KeepPrefix: true})
		}},
		"a private function takes the host name": {status: 404, change: func(e *edge) {
			other := private
			other.Hosts = []string{"e.example.com"}
			e.setFunction("other", other)
		}},
		"the caller is no longer a replica": {
			before: func(e *edge) {
				e.setFunction("app", private)
				setCallerReplica(e, wire.ReplicaState_REPLICA_STATE_READY)
			},
			change: func(e *edge) { setCallerReplica(e, wire.ReplicaState_REPLICA_STATE_GONE) }, status: 404,
		},
	} {
		e := newEdge(t, true, backend.address)
		request := get("/x")
		if c.before != nil {
			c.before(e)
		} else {
			request = strings.Replace(request, "Host: e", "Host: e.example.com", 1)
		}
		client := e.dial(t, 2)
		e.warmUp(client, request)
		backend.takeRequests()
		c.change(e)
		got, seen := client.roundTrip(request), strings.Join(backend.takeRequests(), "")
		if got.status != c.status || !strings.Contains(seen, c.wantForwarded) || c.wantForwarded == "" && seen != "" {
			t.Errorf("%s: %d, want %d; the function saw %q", name, got.status, c.status, seen)
		}
	}
}

func TestRepeatedRequestSeesRevokedKey(t *testing.T) {
	t.Parallel()
	keys, file := loadKeys(t)
	runInBackground(t, keys.Run)
	e := startEdge(t, edgetest.Config{FastPath: true, ConfigureAPI: func(o *httpapi.Options) {
		o.Keys = keys
	}}, newRecorder(t).address)
	e.setFunction("app", function.Specification{RequireKey: true})
	request := strings.Replace(get("/x"), "\r\n\r\n", "\r\nAuthorization: Bearer "+partnerKey+"\r\n\r\n", 1)
	client := e.dial(t, 2)
	e.warmUp(client, request)
	old := keys.Version()
	if err := os.WriteFile(file, []byte("other "+otherKey+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 20*time.Second, "the keys are read again", func() bool {
		client.roundTrip(request) // the connection to the function stays in use
		return keys.Version() != old
	})
	if got := client.roundTrip(request); got.status != http.StatusUnauthorized {
		t.Errorf("with a revoked key: %+v", got)
	}
}

func TestRepeatedRequestIsShedAndCountedOnce(t *testing.T) {
	t.Parallel()
	shedder := shed.New(shed.Rule{High: 0, Low: -1, Interval: 100 * time.Millisecond}, func(bool, float64) {})
	e := startEdge(t, edgetest.Config{FastPath: true, ConfigureAPI: func(o *httpapi.Options) {
		o.Shed = shedder
	}}, newRecorder(t).address)
	client := e.dial(t, 2)
	e.warmUp(client, get("/x"))
	runInBackground(t, shedder.Run)
	testkit.Eventually(t, 20*time.Second, "the edge sheds load", shedder.IsShedding)
	if got := client.roundTrip(get("/x")); got.status != http.StatusTooManyRequests || shedder.RejectedCount() != 1 {
		t.Errorf("%+v, and %d refusals are counted", got, shedder.RejectedCount())
	}
}

func TestChangesOfOtherFunctionsKeepCallsInTheLoop(t *testing.T) {
	t.Parallel()
	e := newEdge(t, true, newRecorder(t).address)
	client := e.dial(t, 2)
	e.warmUp(client, get("/x"))
	before := e.Loops.CompletedCalls()
	const calls = 200
	for i := range calls {
		e.setFunction(fmt.Sprint("other-", i%10), function.Specification{Hosts: []string{fmt.Sprint(i, ".example.com")}})
		if got := client.roundTrip(get("/x")); got.body != "ok" {
			t.Fatalf("call %d: %+v", i, got)
		}
	}
	if made := e.Loops.CompletedCalls() - before; made < calls*9/10 { // slow responses leave the loop on a busy machine
		t.Errorf("the loop has made %d of %d calls", made, calls)
	}
}

// Data cached from one request or response must not be reused for another replica or function, or with a
// stale Date.
func TestCachedHeadersMatchReplicaFunctionAndDate(t *testing.T) {
	t.Parallel()
	startHostChecker := func() string {
		return startScriptedReplica(t, func(c net.Conn, r *http.Request) {
			body := fmt.Sprint(r.Host == c.LocalAddr().String())
			_, _ = fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nLocation: /there\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		})
	}
	e := newEdge(t, true, startHostChecker(), startHostChecker())
	client := e.dial(t, 2)
	e.warmUp(client, get("/x"))
	for range 20 {
		if got := client.roundTrip(get("/host")); got.body != "true" {
			t.Fatalf("a replica got the Host of another replica: %+v", got)
		}
	}

	e = newEdge(t, true, startHostChecker())
	e.setFunction("fixed", function.Specification{FixPaths: true})
	client = e.dial(t, 2)
	for range 10 {
		e.warmUp(client, get("/host"))
		got := client.roundTrip(strings.Replace(get("/host"), "app", "fixed", 1))
		if got.header.Get("Location") != "/function/fixed/there" {
			t.Fatalf("the same answer of a function with FixPaths: %+v", got)
		}
	}

	seen := map[string]bool{}
	testkit.Eventually(t, 20*time.Second, "the Date of identical responses advances", func() bool {
		client.send(get("/x"))
		response, err := http.ReadResponse(client.in, nil)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, response.Body)
		seen[response.Header.Get("Date")] = true
		return len(seen) > 2
	})
}

func TestAffinityTokenIsStrippedFromEachRequest(t *testing.T) {
	t.Parallel()
	startSessionEcho := func() string {
		return startScriptedReplica(t, func(c net.Conn, r *http.Request) {
			body := c.LocalAddr().String() + " " + r.Header.Get("X-Session")
			_, _ = fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nX-Session: abc\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		})
	}
	e := newEdge(t, true, startSessionEcho(), startSessionEcho())
	e.setFunction("app", function.Specification{SessionAffinity: "header:X-Session"})
	client := e.dial(t, 2)
	first := client.roundTrip(get("/session"))
	withToken := first.header.Get("X-Session")
	request := strings.Replace(get("/session"), "\r\n\r\n", "\r\nX-Session: "+withToken+"\r\n\r\n", 1)
	e.warmUp(client, request)
	made := e.Loops.CompletedCalls()
	for range 20 {
		if got := client.roundTrip(request); got.body != first.body+"abc" || got.header.Get("X-Session") != withToken {
			t.Fatalf("%+v, after %+v", got, first)
		}
	}
	made = e.Loops.CompletedCalls() - made
	if made < 10 { // slow responses leave the loop on a busy machine
		t.Errorf("the loop has made %d of 20 calls", made)
	}
}
