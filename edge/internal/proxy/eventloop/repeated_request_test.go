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

	"github.com/slimfaas/slimfaas/edge/internal/access/apikey"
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
	t      testing.TB
	reader *bufio.Reader
}

// dial connects from 127.0.0.<sourceOctet>, which is one of externalCaller, trustedProxy and internalCaller.
func (e *testEdge) dial(t testing.TB, sourceOctet byte) *clientConn {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, sourceOctet)}}
	c, err := dialer.DialContext(t.Context(), "tcp", e.Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return &clientConn{Conn: c, t: t, reader: bufio.NewReader(c)}
}

// reply is a response with its body. Status 0 means that the connection was closed.
type reply struct {
	status     int
	header     http.Header
	body       string
	closesConn bool
}

// send writes a raw request. It ignores errors, because the next read reports them.
func (client *clientConn) send(request string) { _, _ = io.WriteString(client, request) }

func (client *clientConn) read() reply {
	response, err := http.ReadResponse(client.reader, nil)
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

// moveToEventLoop repeats a request until the event loop has served it three times in a row. The loop then owns the
// connection.
func (e *testEdge) moveToEventLoop(client *clientConn, request string) {
	client.t.Helper()
	if e.Loops == nil {
		client.t.Skip("only Linux has the event loop")
	}
	for attempts, consecutive := 0, 0; consecutive < 3; attempts++ {
		loopCallsBefore := e.Loops.CompletedCalls()
		if got := client.roundTrip(request); got.status != http.StatusOK || attempts > 10_000 {
			client.t.Fatalf("call %d before the event loop has the connection: %+v", attempts, got)
		}
		consecutive++
		if e.Loops.CompletedCalls() == loopCallsBefore {
			consecutive = 0
		}
	}
}

func (e *testEdge) setFunction(name string, spec function.Specification) {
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
	var goroutine sync.WaitGroup
	goroutine.Go(func() { _ = run(t.Context()) })
	t.Cleanup(goroutine.Wait)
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
	{"X-Real-Ip", []string{"", "127.0.0.4", "203.0.113.7"}},
	{"Forwarded", []string{"", "for=127.0.0.4"}},
	{"Origin", []string{"", "https://shop.example", "https://other.example"}},
	{"Access-Control-Request-Method", []string{"", "PUT"}},
	{"Sec-Fetch-Site", []string{"", "none", "cross-site"}},
	{"User-Agent", []string{"curl", "Mozilla/5.0", "Uptime"}},
	{"Sec-Fetch-Mode", []string{"", "navigate"}},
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
	defaultChoices := make([]byte, len(requestParts))
	for partIndex, field := range requestParts {
		for i, value := range field.values {
			addSeed(f, byte(2+(partIndex+i)%3), defaultChoices, byte(partIndex), value)
			for functionIndex := range 5 { // also change from this value to the default, for each function
				valueIndexes := bytes.Clone(defaultChoices)
				valueIndexes[1], valueIndexes[partIndex] = byte(functionIndex), byte(i)
				addSeed(f, byte(2+(functionIndex+i)%3), valueIndexes, byte(partIndex), field.values[0])
			}
		}
	}
	keys, _ := loadKeys(f)
	edgePairs := newEdgePairPool(f, func(useFastPath bool, address string) *testEdge {
		e := startEdge(f, edgetest.Config{
			FastPath: useFastPath,
			ConfigureAPI: func(o *httpapi.Options) {
				o.CallerKeys, o.Cors = keys, validate.NewCors("https://shop.example")
			},
		}, address)
		e.setFunction("locked", function.Specification{RequireKey: true, KeyHolders: []string{"partner"}, MaxBodySize: 100})
		e.setFunction("sticky", function.Specification{SessionAffinity: "header:X-Session"})
		e.setFunction("whole", function.Specification{KeepPrefix: true, PreserveHost: true, SessionAffinity: "cookie"})
		e.setFunction("fixed", function.Specification{
			FixPaths:         true,
			WaitingPage:      true,
			Hosts:            []string{"fixed.example.com"},
			AsyncPaths:       []string{"hooks"},
			AsyncExcept:      []function.RequestFilter{{Header: "X-Verify"}},
			NoWakePaths:      []string{"quiet"},
			NoWakeUserAgents: []string{"uptime"},
			NoWakeHeaders:    []function.RequestFilter{{Header: "X-Session"}},
		})
		return e
	})
	f.Fuzz(func(t *testing.T, callerSeed byte, valueIndexes []byte, partIndex byte, value string) {
		if len(value) > 1000 || strings.ContainsAny(value, "\r\n") {
			return // FuzzFastPathMatchesNetHTTP covers the framing
		}
		values := make([]string, len(requestParts))
		for i, field := range requestParts {
			values[i] = field.values[0]
			if i < len(valueIndexes) {
				values[i] = field.values[int(valueIndexes[i])%len(field.values)]
			}
		}
		original := buildRequest(values)
		values[int(partIndex)%len(requestParts)] = value
		if values[0] == http.MethodHead {
			return // the response reader would wait for a body
		}
		modified := buildRequest(values)
		backend, withFastPath, withoutFastPath := edgePairs.acquire(t)
		var transcripts [2][]string
		for i, e := range []*testEdge{withFastPath, withoutFastPath} {
			client := e.dial(t, 2+(callerSeed+1)%3)
			for _, request := range []string{
				rawGET("/first"), original, original, original, modified, original, modified, modified, modified,
			} {
				got := client.roundTrip(request)
				transcripts[i] = append(append(transcripts[i], fmt.Sprintf("%+v", got)), backend.takeRequests()...)
				if got.status == 0 || got.closesConn {
					break
				}
			}
			_ = client.Conn.(*net.TCPConn).SetLinger(0) // an hour of fuzzing would use up the ports
		}
		if !slices.Equal(transcripts[0], transcripts[1]) {
			t.Errorf("%q, then %q\nwith the loop\n%s\nwithout\n%s",
				original, modified, strings.Join(transcripts[0], "\n"), strings.Join(transcripts[1], "\n"))
		}
	})
}

func TestRepeatedRequestSeesFunctionTableChanges(t *testing.T) {
	t.Parallel()
	backend := startRecordingReplica(t)
	private := function.Specification{DefaultVisibility: function.Private}
	setCallerReplica := func(e *testEdge, state wire.ReplicaState) {
		r := &wire.Replica{Name: "neighbor-0", Host: "127.0.0.2", Ports: []uint32{1}, State: state}
		r.Identity = &wire.Identity{}
		if state == wire.ReplicaState_REPLICA_STATE_READY {
			r.Identity.Addresses = []*wire.OwnAddress{{Ip: r.GetHost()}}
		}
		e.Functions.Apply(&wire.FunctionRecord{
			Name:     "neighbor",
			Replicas: []*wire.Replica{r},
		}, &function.Specification{DefaultTrust: function.Trusted})
	}
	for name, c := range map[string]struct {
		setUp, change func(*testEdge)
		wantStatus    int
		wantForwarded string
	}{
		"the function becomes private": {change: func(e *testEdge) { e.setFunction("app", private) }, wantStatus: 404},
		"the function is deleted": {wantStatus: 404, change: func(e *testEdge) {
			e.Functions.Apply(&wire.FunctionRecord{Name: "app", Deleted: true}, nil)
		}},
		"the function requires an API key": {wantStatus: 401, change: func(e *testEdge) {
			e.setFunction("app", function.Specification{RequireKey: true})
		}},
		"the function sets KeepPrefix": {wantStatus: 200, wantForwarded: "GET /function/app/x ", change: func(e *testEdge) {
			e.setFunction("app", function.Specification{KeepPrefix: true})
		}},
		"a private function takes the host name": {wantStatus: 404, change: func(e *testEdge) {
			other := private
			other.Hosts = []string{"e.example.com"}
			e.setFunction("other", other)
		}},
		"the caller is no longer a replica": {
			setUp: func(e *testEdge) {
				e.setFunction("app", private)
				setCallerReplica(e, wire.ReplicaState_REPLICA_STATE_READY)
			},
			change: func(e *testEdge) { setCallerReplica(e, wire.ReplicaState_REPLICA_STATE_GONE) }, wantStatus: 404,
		},
	} {
		e := startDefaultEdge(t, true, backend.address)
		request := rawGET("/x")
		if c.setUp != nil {
			c.setUp(e)
		} else {
			request = strings.Replace(request, "Host: e", "Host: e.example.com", 1)
		}
		client := e.dial(t, externalCaller)
		e.moveToEventLoop(client, request)
		backend.takeRequests()
		c.change(e)
		got, forwarded := client.roundTrip(request), strings.Join(backend.takeRequests(), "")
		if got.status != c.wantStatus || !strings.Contains(forwarded, c.wantForwarded) ||
			c.wantForwarded == "" && forwarded != "" {
			t.Errorf("%s: %d, want %d; the function saw %q", name, got.status, c.wantStatus, forwarded)
		}
	}
}

func TestRepeatedRequestSeesRevokedKey(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	keys, file := loadKeys(t)
	runInBackground(t, keys.Run)
	e := startEdge(t, edgetest.Config{
		FastPath: true,
		ConfigureAPI: func(o *httpapi.Options) {
			o.CallerKeys = keys
		},
	}, startRecordingReplica(t).address)
	e.setFunction("app", function.Specification{RequireKey: true})
	request := strings.Replace(rawGET("/x"), "\r\n\r\n", "\r\nAuthorization: Bearer "+partnerKey+"\r\n\r\n", 1)
	client := e.dial(t, externalCaller)
	e.moveToEventLoop(client, request)
	if err := os.WriteFile(file, []byte("other "+otherKey+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 20*time.Second, "the keys are read again", func() bool {
		client.roundTrip(request) // the connection to the function stays in use
		return keys.HolderOf(partnerKey) == ""
	})
	if got := client.roundTrip(request); got.status != http.StatusUnauthorized {
		t.Errorf("with a revoked key: %+v", got)
	}
}

func TestRepeatedRequestIsShedAndCountedOnce(t *testing.T) {
	t.Parallel()
	// With these thresholds, the shedder rejects all requests once it runs.
	shedder := shed.New(shed.Rule{
		HighPercent: 0,
		LowPercent:  -1,
		Interval:    100 * time.Millisecond,
	}, func(bool, float64) {})
	e := startEdge(t, edgetest.Config{
		FastPath: true,
		ConfigureAPI: func(o *httpapi.Options) {
			o.LoadShedder = shedder
		},
	}, startRecordingReplica(t).address)
	client := e.dial(t, externalCaller)
	e.moveToEventLoop(client, rawGET("/x"))
	runInBackground(t, shedder.Run)
	testkit.Eventually(t, 20*time.Second, "the edge sheds load", shedder.IsShedding)
	if got := client.roundTrip(rawGET("/x")); got.status != http.StatusTooManyRequests || shedder.RejectedCount() != 1 {
		t.Errorf("%+v, and %d refusals are counted", got, shedder.RejectedCount())
	}
}

func TestChangesOfOtherFunctionsKeepCallsInTheLoop(t *testing.T) {
	t.Parallel()
	e := startDefaultEdge(t, true, startRecordingReplica(t).address)
	client := e.dial(t, externalCaller)
	e.moveToEventLoop(client, rawGET("/x"))
	const calls = 200
	missedCount := 0
	for i := range calls {
		loopCallsBefore := e.Loops.CompletedCalls()
		e.setFunction(fmt.Sprint("other-", i%10), function.Specification{Hosts: []string{fmt.Sprint(i, ".example.com")}})
		if got := client.roundTrip(rawGET("/x")); got.body != "ok" {
			t.Fatalf("call %d = %+v, want the body ok", i, got)
		}
		if e.Loops.CompletedCalls() == loopCallsBefore {
			// A stall hands a call off to a goroutine, which may then keep the connection for many more.
			missedCount++
			e.moveToEventLoop(client, rawGET("/x"))
		}
	}
	if missedCount > calls/10 {
		t.Errorf("%d of %d calls have left the loop", missedCount, calls)
	}
}

// Nothing of one request or response may be reused for another replica or function, and the Date must advance.
func TestHeadersMatchReplicaFunctionAndDate(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	startHostChecker := func() string {
		return startScriptedReplica(t, func(c net.Conn, r *http.Request) {
			body := fmt.Sprint(r.Host == c.LocalAddr().String())
			_, _ = fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nLocation: /there\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		})
	}
	e := startDefaultEdge(t, true, startHostChecker(), startHostChecker())
	client := e.dial(t, externalCaller)
	e.moveToEventLoop(client, rawGET("/x"))
	for range 20 {
		if got := client.roundTrip(rawGET("/host")); got.body != "true" {
			t.Fatalf("a replica got the Host of another replica: %+v", got)
		}
	}

	e = startDefaultEdge(t, true, startHostChecker())
	e.setFunction("fixed", function.Specification{FixPaths: true})
	client = e.dial(t, externalCaller)
	for range 10 {
		e.moveToEventLoop(client, rawGET("/host"))
		got := client.roundTrip(strings.Replace(rawGET("/host"), "app", "fixed", 1))
		if got.header.Get("Location") != "/function/fixed/there" {
			t.Fatalf("the same answer of a function with FixPaths: %+v", got)
		}
	}

	distinctDates := map[string]bool{}
	testkit.Eventually(t, 20*time.Second, "the Date of identical responses advances", func() bool {
		client.send(rawGET("/x"))
		response, err := http.ReadResponse(client.reader, nil)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, response.Body)
		distinctDates[response.Header.Get("Date")] = true
		return len(distinctDates) > 2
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
	e := startDefaultEdge(t, true, startSessionEcho(), startSessionEcho())
	e.setFunction("app", function.Specification{SessionAffinity: "header:X-Session"})
	client := e.dial(t, externalCaller)
	first := client.roundTrip(rawGET("/session"))
	sessionWithToken := first.header.Get("X-Session")
	request := strings.Replace(rawGET("/session"), "\r\n\r\n", "\r\nX-Session: "+sessionWithToken+"\r\n\r\n", 1)
	e.moveToEventLoop(client, request)
	loopCalls := e.Loops.CompletedCalls()
	for range 20 {
		if got := client.roundTrip(request); got.body != first.body+"abc" || got.header.Get("X-Session") != sessionWithToken {
			t.Fatalf("repeated request = %+v, want the body of %+v plus abc, and the same session", got, first)
		}
	}
	loopCalls = e.Loops.CompletedCalls() - loopCalls
	if loopCalls < 10 { // on a busy machine, slow calls are handed off to a goroutine
		t.Errorf("the loop has made %d of 20 calls", loopCalls)
	}
}
