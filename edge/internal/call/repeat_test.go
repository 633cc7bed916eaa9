package call_test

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
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// line is a caller's connection.
type line struct {
	net.Conn
	t  testing.TB
	in *bufio.Reader
}

// dial from 127.0.0.n: see askFrom.
func (e *edge) dial(t testing.TB, n byte) *line {
	t.Helper()
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, n)}}
	c, err := from.DialContext(t.Context(), "tcp", e.address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return &line{Conn: c, t: t, in: bufio.NewReader(c)}
}

// reply is an answer with its body; status 0: the connection has ended.
type reply struct {
	status int
	header http.Header
	body   string
	closes bool
}

func (l *line) send(request string) { _, _ = io.WriteString(l, request) } // the next read tells of an end

func (l *line) read() reply {
	answer, err := http.ReadResponse(l.in, nil)
	if err != nil {
		return reply{}
	}
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		return reply{}
	}
	answer.Header.Del("Date")
	return reply{answer.StatusCode, answer.Header, string(body), answer.Close}
}

func (l *line) ask(request string) reply {
	l.send(request)
	return l.read()
}

// warm repeats a request until the event loop has answered three of them in a row, and so keeps what it has read.
func (e *edge) warm(l *line, request string) {
	l.t.Helper()
	if e.loops == nil {
		l.t.Skip("only Linux has the event loop")
	}
	for tries, row := 0, 0; row < 3; tries++ {
		before := e.loops.Made()
		if got := l.ask(request); got.status != http.StatusOK || tries > 10_000 {
			l.t.Fatalf("call %d before the event loop has the connection: %+v", tries, got)
		}
		row++
		if e.loops.Made() == before {
			row = 0
		}
	}
}

// publish a function with the replicas of app.
func (e *edge) publish(name string, spec function.Specification) {
	record := proto.CloneOf(e.record)
	record.Name = name
	e.set.Apply(record, &spec)
}

const (
	partnerKey = "the-key-of-a-partner"
	otherKey   = "the-key-of-somebody-else"
)

func keysOf(t testing.TB) (keys *apikey.Keys, file string) {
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

// inBackground runs a part of an edge until the test ends.
func inBackground(t *testing.T, run func(context.Context) error) {
	var running sync.WaitGroup
	running.Go(func() { _ = run(t.Context()) })
	t.Cleanup(running.Wait)
}

// varied are the parts of a request, each with values that a rule tells apart. The first value is the usual one, and an
// empty value leaves a field out.
var varied = []struct {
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

// compose a request of a value for each of the varied parts.
func compose(values []string) string {
	target := "/function/" + values[1] + values[2]
	if strings.HasSuffix(values[4], ".example.com") {
		target = values[2]
	}
	request := values[0] + " " + target + " HTTP/1.1\r\n"
	for i := 4; i < len(varied); i++ {
		if values[i] != "" {
			request += varied[i].name + ": " + values[i] + "\r\n"
		}
	}
	return fmt.Sprintf("%sContent-Length: %d\r\n\r\n%s", request, len(values[3]), values[3])
}

// FuzzOneValueChanges: a caller repeats a request, changes one value, and goes back. Caller and function see the same
// with the event loop as with net/http alone.
func FuzzOneValueChanges(f *testing.F) {
	usual := make([]byte, len(varied))
	for part, one := range varied {
		for i, value := range one.values {
			f.Add(byte(2+(part+i)%3), usual, byte(part), value)
			for called := range 5 { // from this value to the usual one, and for each function
				choice := bytes.Clone(usual)
				choice[1], choice[part] = byte(called), byte(i)
				f.Add(byte(2+(called+i)%3), choice, byte(part), one.values[0])
			}
		}
	}
	keys, _ := keysOf(f)
	rigs := newRigs(f, func(fast bool, address string) *edge {
		e := wiring{fast: fast, api: func(o *httpapi.Options) {
			o.Keys, o.Cors = keys, validate.NewCors("https://shop.example")
		}}.start(f, address)
		e.publish("locked", function.Specification{RequireKey: true, KeyHolders: []string{"partner"}, MaxBodySize: 100})
		e.publish("sticky", function.Specification{SessionAffinity: "header:X-Session"})
		e.publish("whole", function.Specification{KeepPrefix: true, PreserveHost: true, SessionAffinity: "cookie"})
		e.publish("fixed", function.Specification{
			FixPaths: true, WaitingPage: true, Hosts: []string{"fixed.example.com"},
			AsyncPaths: []string{"hooks"}, AsyncExcept: []function.RequestFilter{{Header: "X-Verify"}},
			NoWakePaths: []string{"quiet"}, NoWakeUserAgents: []string{"uptime"},
		})
		return e
	})
	f.Fuzz(func(t *testing.T, from byte, choice []byte, part byte, value string) {
		if len(value) > 1000 || strings.ContainsAny(value, "\r\n") {
			return // the framing is the matter of FuzzTheFastLaneChangesNothing
		}
		values := make([]string, len(varied))
		for i, one := range varied {
			values[i] = one.values[0]
			if i < len(choice) {
				values[i] = one.values[int(choice[i])%len(one.values)]
			}
		}
		before := compose(values)
		values[int(part)%len(varied)] = value
		if values[0] == http.MethodHead {
			return // the reader of answers would wait for a body
		}
		after := compose(values)
		saw, fast, slow := rigs.take(t)
		var seen [2][]string
		for i, e := range []*edge{fast, slow} {
			l := e.dial(t, 2+(from+1)%3)
			for _, request := range []string{get("/first"), before, before, before, after, before, after, after, after} {
				got := l.ask(request)
				seen[i] = append(append(seen[i], fmt.Sprintf("%+v", got)), saw.taken()...)
				if got.status == 0 || got.closes {
					break
				}
			}
			_ = l.Conn.(*net.TCPConn).SetLinger(0) // an hour of fuzzing would use up the ports
		}
		if !slices.Equal(seen[0], seen[1]) {
			t.Errorf("%q, then %q\nwith the loop\n%s\nwithout\n%s",
				before, after, strings.Join(seen[0], "\n"), strings.Join(seen[1], "\n"))
		}
	})
}

func TestARepeatedRequestMeetsTheTableOfTheMoment(t *testing.T) {
	t.Parallel()
	saw := newRecorder(t)
	private := function.Specification{DefaultVisibility: function.Private}
	neighbor := func(e *edge, state wire.ReplicaState) {
		e.set.Apply(&wire.FunctionRecord{Name: "neighbor", Replicas: []*wire.Replica{
			{Name: "neighbor-0", Host: "127.0.0.2", Ports: []uint32{1}, State: state},
		}}, &function.Specification{DefaultTrust: function.Trusted})
	}
	for name, c := range map[string]struct {
		before, change func(*edge)
		status         int
		sees           string
	}{
		"the function becomes private": {change: func(e *edge) { e.publish("app", private) }, status: 404},
		"the function is deleted": {status: 404, change: func(e *edge) {
			e.set.Apply(&wire.FunctionRecord{Name: "app", Deleted: true}, nil)
		}},
		"the function wants a key": {status: 401, change: func(e *edge) {
			e.publish("app", function.Specification{RequireKey: true})
		}},
		"the function wants whole paths": {status: 200, sees: "GET /function/app/x ", change: func(e *edge) {
			e.publish("app", function.Specification{KeepPrefix: true})
		}},
		"a private function takes the host name": {status: 404, change: func(e *edge) {
			other := private
			other.Hosts = []string{"e.example.com"}
			e.publish("other", other)
		}},
		"the caller is no replica any more": {
			before: func(e *edge) { e.publish("app", private); neighbor(e, wire.ReplicaState_REPLICA_STATE_READY) },
			change: func(e *edge) { neighbor(e, wire.ReplicaState_REPLICA_STATE_GONE) }, status: 404,
		},
	} {
		e := newEdge(t, true, saw.address)
		request := get("/x")
		if c.before != nil {
			c.before(e)
		} else {
			request = strings.Replace(request, "Host: e", "Host: e.example.com", 1)
		}
		l := e.dial(t, 2)
		e.warm(l, request)
		saw.taken()
		c.change(e)
		got, seen := l.ask(request), strings.Join(saw.taken(), "")
		if got.status != c.status || !strings.Contains(seen, c.sees) || c.sees == "" && seen != "" {
			t.Errorf("%s: %d, want %d; the function saw %q", name, got.status, c.status, seen)
		}
	}
}

func TestARepeatedRequestMeetsTheKeysOfTheMoment(t *testing.T) {
	t.Parallel()
	keys, file := keysOf(t)
	inBackground(t, keys.Run)
	e := wiring{fast: true, api: func(o *httpapi.Options) { o.Keys = keys }}.start(t, newRecorder(t).address)
	e.publish("app", function.Specification{RequireKey: true})
	request := strings.Replace(get("/x"), "\r\n\r\n", "\r\nAuthorization: Bearer "+partnerKey+"\r\n\r\n", 1)
	l := e.dial(t, 2)
	e.warm(l, request)
	old := keys.Version()
	if err := os.WriteFile(file, []byte("other "+otherKey+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 20*time.Second, "the keys are read again", func() bool {
		l.ask(request) // the connection to the function stays in use
		return keys.Version() != old
	})
	if got := l.ask(request); got.status != http.StatusUnauthorized {
		t.Errorf("with a key that was withdrawn: %+v", got)
	}
}

func TestARepeatedRequestIsShedOnce(t *testing.T) {
	t.Parallel()
	shedder := shed.New(shed.Rule{High: 0, Low: -1, Every: 100 * time.Millisecond}, func(bool, float64) {})
	e := wiring{fast: true, api: func(o *httpapi.Options) { o.Shed = shedder }}.start(t, newRecorder(t).address)
	l := e.dial(t, 2)
	e.warm(l, get("/x"))
	inBackground(t, shedder.Run)
	testkit.Eventually(t, 20*time.Second, "the edge sheds load", shedder.Refusing)
	if got := l.ask(get("/x")); got.status != http.StatusTooManyRequests || shedder.Refused() != 1 {
		t.Errorf("%+v, and %d refusals are counted", got, shedder.Refused())
	}
}

func TestChangesOfOtherFunctionsKeepCallsInTheLoop(t *testing.T) {
	t.Parallel()
	e := newEdge(t, true, newRecorder(t).address)
	l := e.dial(t, 2)
	e.warm(l, get("/x"))
	before := e.loops.Made()
	const calls = 200
	for i := range calls {
		e.publish(fmt.Sprint("other-", i%10), function.Specification{Hosts: []string{fmt.Sprint(i, ".example.com")}})
		if got := l.ask(get("/x")); got.body != "ok" {
			t.Fatalf("call %d: %+v", i, got)
		}
	}
	if made := e.loops.Made() - before; made < calls*9/10 { // on a busy machine an answer may come late
		t.Errorf("the loop has made %d of %d calls", made, calls)
	}
}

// What was made of one request or answer must not be used for another replica, function or second.
func TestWhatTheLoopKeepsFitsTheCallAtHand(t *testing.T) {
	t.Parallel()
	telling := func() string {
		return scripted(t, func(c net.Conn, r *http.Request) {
			body := fmt.Sprint(r.Host == c.LocalAddr().String())
			_, _ = fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nLocation: /there\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		})
	}
	e := newEdge(t, true, telling(), telling())
	l := e.dial(t, 2)
	e.warm(l, get("/x"))
	for range 20 {
		if got := l.ask(get("/host")); got.body != "true" {
			t.Fatalf("a replica got the Host of another replica: %+v", got)
		}
	}

	e = newEdge(t, true, telling())
	e.publish("fixed", function.Specification{FixPaths: true})
	l = e.dial(t, 2)
	for range 10 {
		e.warm(l, get("/host"))
		got := l.ask(strings.Replace(get("/host"), "app", "fixed", 1))
		if got.header.Get("Location") != "/function/fixed/there" {
			t.Fatalf("the same answer of a function with FixPaths: %+v", got)
		}
	}

	seen := map[string]bool{}
	testkit.Eventually(t, 20*time.Second, "the Date of equal answers moves on", func() bool {
		l.send(get("/x"))
		answer, err := http.ReadResponse(l.in, nil)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, answer.Body)
		seen[answer.Header.Get("Date")] = true
		return len(seen) > 2
	})
}

func TestAMarkIsTakenOutOfEachRequestOnce(t *testing.T) {
	t.Parallel()
	marking := func() string {
		return scripted(t, func(c net.Conn, r *http.Request) {
			body := c.LocalAddr().String() + " " + r.Header.Get("X-Session")
			_, _ = fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nX-Session: abc\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		})
	}
	e := newEdge(t, true, marking(), marking())
	e.publish("app", function.Specification{SessionAffinity: "header:X-Session"})
	l := e.dial(t, 2)
	first := l.ask(get("/session"))
	marked := first.header.Get("X-Session")
	request := strings.Replace(get("/session"), "\r\n\r\n", "\r\nX-Session: "+marked+"\r\n\r\n", 1)
	e.warm(l, request)
	made := e.loops.Made()
	for range 20 {
		if got := l.ask(request); got.body != first.body+"abc" || got.header.Get("X-Session") != marked {
			t.Fatalf("%+v, after %+v", got, first)
		}
	}
	made = e.loops.Made() - made
	if made < 10 { // on a busy machine an answer may come late
		t.Errorf("the loop has made %d of 20 calls", made)
	}
}
