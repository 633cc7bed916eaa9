package eventloop_test

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// bodyHabit is what a server does with a request body.
type bodyHabit int

const (
	noBody      bodyHabit = iota // the request has none
	readsBody                    // as it should
	ignoresBody                  // takes it for the next request, like Python's http.server
	stopsAtBody                  // never reads from the connection again, like @fastify/multipart
)

// habit is a way in which a server responds. In its texts, @ stands for the caller's marker.
type habit struct {
	name, method string
	body         bodyHabit
	status       int
	rest         string // of the response, after the status line
	surplus      string
	bodyBytes    int // of the request, if the habit needs a certain size
	isTruncated  bool
	keepsConn    bool
}

// A marker has eight bytes.
const (
	pythonServer  = "Server: BaseHTTP/0.6 Python/3.13.5\r\n"
	markerHeader  = "Content-Length: 8\r\n\r\n"
	markerBody    = markerHeader + "@"
	chunkedMarker = "Transfer-Encoding: chunked\r\n\r\n8\r\n@\r\n0\r\n\r\n"
)

var habits = []habit{
	{name: "GET", method: "GET", status: 200, rest: markerBody, keepsConn: true},
	{name: "HEAD", method: "HEAD", status: 200, rest: markerHeader, keepsConn: true},
	{name: "204", method: "GET", status: 204, rest: "\r\n", keepsConn: true},
	{name: "304", method: "GET", status: 304, rest: markerHeader, keepsConn: true},
	{name: "rejected GET", method: "GET", status: 401, rest: markerBody, keepsConn: true},
	{name: "rejected empty POST", method: "POST", status: 401, rest: chunkedMarker, keepsConn: true},
	{name: "accepted body", method: "POST", body: readsBody, status: 299, rest: markerBody, keepsConn: true},
	{name: "GET from Python", method: "GET", status: 200, rest: pythonServer + markerBody, keepsConn: true},

	{name: "read and rejected body", method: "POST", body: readsBody, status: 422, rest: markerBody},
	{name: "ignored body", method: "POST", body: ignoresBody, status: 401, rest: markerBody},
	{name: "ignored body of a GET", method: "GET", body: ignoresBody, status: 304, rest: "\r\n"},
	{name: "redirected body", method: "PUT", body: ignoresBody, status: 300, rest: chunkedMarker},
	{name: "hand-off", method: "POST", body: ignoresBody, status: 403, rest: "Trailer: X\r\n" + chunkedMarker},
	{name: "stalled body", method: "POST", body: stopsAtBody, status: 415, rest: markerBody},
	{name: "body ignored by Python", method: "POST", body: ignoresBody, status: 200, rest: pythonServer + markerBody},
	{name: "large read body", method: "POST", body: readsBody, status: 200, rest: markerBody, bodyBytes: 64<<10 + 8},
	{name: "large stalled body", method: "POST", body: stopsAtBody, status: 200, rest: markerBody, bodyBytes: 80_000},

	{name: "too few bytes", method: "GET", status: 200, rest: "Content-Length: 99\r\n\r\n@", isTruncated: true},
	{name: "too many bytes", method: "GET", status: 200, rest: markerBody, surplus: "@"},
	{name: "bytes after the last chunk", method: "GET", status: 200, rest: chunkedMarker, surplus: "@"},
	{name: "body after HEAD", method: "HEAD", status: 200, rest: markerHeader, surplus: "@"},
	{name: "body after 204", method: "GET", status: 204, rest: markerHeader, surplus: "@"},
	{name: "body after 304", method: "GET", status: 304, rest: markerHeader, surplus: "@"},
	{name: "chunk after 304", method: "GET", status: 304, rest: "Transfer-Encoding: chunked\r\n\r\n", surplus: "0\r\n\r\n"},
	{name: "second response", method: "GET", status: 200, rest: markerBody, surplus: "HTTP/1.1 200 OK\r\n" + markerBody},
	{name: "408", method: "GET", status: 200, rest: markerBody, surplus: "HTTP/1.1 408 Timeout\r\n" + markerBody},
}

// markedCall is a request that carries its caller's marker, and asks for a habit.
type markedCall struct {
	habit
	marker        string
	bodyBytes     int
	isChunked     bool
	delaysSurplus bool // the surplus arrives while the connection is idle
}

func (c markedCall) mark(text string) string { return strings.ReplaceAll(text, "@", c.marker) }

func drawCall(random *rand.Rand, marker string) markedCall {
	call := markedCall{habit: habits[random.IntN(len(habits))], marker: marker}
	if call.body != noBody {
		call.bodyBytes = cmp.Or(call.habit.bodyBytes, []int{8, 8, 1000, 8000, 20_000, 100_000}[random.IntN(6)])
		// The edge learns the size of a chunked body only by sending it, which a stalled server need not wait for.
		call.isChunked = random.IntN(5) == 0 && (call.habit.bodyBytes == 0 || call.body == readsBody)
	}
	return call
}

// habitServer is a replica that responds as each markedCall asks. It fails the test if a request arrives on a
// connection that the edge should have closed.
type habitServer struct {
	t        *testing.T
	address  string
	calls    sync.Map // by marker
	lastConn atomic.Pointer[net.TCPConn]
}

func startHabitServer(t *testing.T) *habitServer {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &habitServer{t: t, address: l.Addr().String()}
	serveConns(t, l, s.serve)
	return s
}

// serveConns calls serve on a new goroutine for each connection, until the test ends.
func serveConns(t *testing.T, l net.Listener, serve func(*net.TCPConn)) {
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go serve(c.(*net.TCPConn))
		}
	}()
}

func (s *habitServer) serve(c *net.TCPConn) {
	defer c.Close()
	previous := habit{keepsConn: true}
	for reader := bufio.NewReader(c); ; {
		r, err := http.ReadRequest(reader)
		if err != nil {
			return
		}
		if !previous.keepsConn {
			s.t.Errorf("after %q the connection carried %.40s %s, want no request", previous.name, r.Method, r.URL)
			return
		}
		value, isMarked := s.calls.Load(r.URL.Path[1:])
		if !isMarked {
			_, _ = io.WriteString(c, okResponse)
			continue
		}
		call := value.(markedCall)
		previous = call.habit
		s.lastConn.Store(c)
		if call.body == readsBody {
			if body, _ := io.ReadAll(r.Body); string(body) != call.requestBody() {
				s.t.Errorf("request body = %.40q, want %d bytes of %s", body, call.bodyBytes, call.marker)
			}
		}
		response := fmt.Sprintf("HTTP/1.1 %d Status\r\nMarker: @\r\n%s", call.status, call.rest)
		if !call.delaysSurplus {
			response += call.surplus
		}
		_, _ = io.WriteString(c, call.mark(response))
		if call.isTruncated {
			return
		}
		if call.body == stopsAtBody {
			<-s.t.Context().Done()
			return
		}
	}
}

func (c markedCall) requestBody() string { return strings.Repeat(c.marker, c.bodyBytes/len(c.marker)) }

// sendFunc sends a call in one of the ways that lead to a replica.
type sendFunc func(markedCall) reply

// check sends a call, and checks that it gets its own response.
func (s *habitServer) check(send sendFunc, call markedCall) {
	s.calls.Store(call.marker, call)
	reply := send(call)
	got := fmt.Sprintf("%d %s %s", reply.status, reply.header.Get("Marker"), reply.body)
	want := fmt.Sprintf("%d %s %s", call.status, call.marker, strings.Repeat(call.marker, strings.Count(call.rest, "@")))
	if call.isTruncated {
		want = "0  "
	}
	if got != want {
		s.t.Errorf("%s with %d bytes: status, marker and body = %q, want %q", call.name, call.bodyBytes, got, want)
	}
}

// sendSurplus writes to the connection of the last call, and waits until the bytes have arrived.
func (s *habitServer) sendSurplus(surplus string) {
	c := s.lastConn.Load()
	_, _ = io.WriteString(c, surplus)
	raw, _ := c.SyscallConn()
	_ = raw.Control(func(fd uintptr) {
		testkit.Eventually(s.t, time.Minute, "the surplus has arrived", func() bool { return socket.UnackedBytes(fd) == 0 })
	})
}

func readReply(resp *http.Response) reply {
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return reply{}
	}
	return reply{resp.StatusCode, resp.Header.Clone(), string(body), resp.Close}
}

// sendSync sends each call on a new connection to the edge, because some calls change how a connection is served.
func sendSync(dial func(byte) *clientConn) sendFunc {
	return func(call markedCall) reply {
		client := dial(externalCaller)
		defer client.Close()
		rest := fmt.Sprintf("Content-Length: %d\r\n\r\n%s", call.bodyBytes, call.requestBody())
		if call.isChunked {
			rest = fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", call.bodyBytes, call.requestBody())
		}
		client.send(fmt.Sprintf("%s /function/app/%s HTTP/1.1\r\nHost: e\r\n%s", call.method, call.marker, rest))
		resp, err := http.ReadResponse(client.reader, &http.Request{Method: call.method})
		if err != nil {
			return reply{}
		}
		return readReply(resp)
	}
}

// sendStored sends each call as the edge sends async calls, events and callbacks.
func sendStored(t *testing.T, options upstream.Options, address string) sendFunc {
	options.MaxIdlePerAddress = 10
	options.IdleTimeout = time.Hour
	options.MaxHeaderBytes = 64 << 10
	pool := upstream.NewPool(options)
	t.Cleanup(pool.Close)
	return func(call markedCall) (got reply) {
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Deadline)
		defer cancel()
		header := upstream.RequestHeader{Method: call.method, Target: call.marker, Host: "h"}
		body := upstream.Body{Size: int64(call.bodyBytes), Bytes: []byte(call.requestBody())}
		err := upstream.RoundTrip(ctx, pool, upstream.Peer{Address: address}, upstream.ReuseIfReliable, header, body,
			func(resp *http.Response) { got = readReply(resp) })
		if err != nil {
			return reply{body: err.Error()}
		}
		return got
	}
}

// forEachWayToReplica runs test for each way of serving a sync call, and for stored requests.
func forEachWayToReplica(t *testing.T, test func(*testing.T, *habitServer, sendFunc)) {
	var serversByTest sync.Map
	forEachHTTP1Path(t, func(t *testing.T) []string {
		server := startHabitServer(t)
		serversByTest.Store(t, server)
		return []string{server.address}
	}, func(t *testing.T, _ *testEdge, dial func(byte) *clientConn) {
		dial(externalCaller) // skips the event loop where there is none
		server, _ := serversByTest.Load(t)
		test(t, server.(*habitServer), sendSync(dial))
	})
	t.Run("stored", func(t *testing.T) {
		t.Parallel()
		server := startHabitServer(t)
		test(t, server, sendStored(t, upstream.Options{}, server.address))
	})
}

func TestCallersGetOnlyTheirOwnData(t *testing.T) {
	t.Parallel()
	seed, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("SEED=%d", seed)
	callsPerCaller := 40
	if os.Getenv("SLIMFAAS_FULL") != "" {
		callsPerCaller = 1000
	}
	forEachWayToReplica(t, func(t *testing.T, server *habitServer, send sendFunc) {
		var callers sync.WaitGroup
		for caller := range uint64(4) {
			callers.Go(func() {
				random := rand.New(rand.NewPCG(seed, caller))
				for i := 0; i < callsPerCaller && !t.Failed(); i++ {
					server.check(send, drawCall(random, fmt.Sprintf("c%d-%05d", caller, i)))
				}
			})
		}
		callers.Wait()
	})
}

func TestSurplusOnIdleConnectionReachesNoCaller(t *testing.T) {
	t.Parallel()
	forEachWayToReplica(t, func(_ *testing.T, server *habitServer, send sendFunc) {
		for _, h := range habits {
			if h.surplus == "" {
				continue
			}
			first := markedCall{habit: h, marker: "caller-1", delaysSurplus: true}
			server.check(send, first)
			server.sendSurplus(first.mark(h.surplus))
			server.check(send, markedCall{habit: habits[0], marker: "caller-2"})
		}
	})
}

// usesOneConn sends two calls with a habit, and reports whether they arrive on the same connection.
func (s *habitServer) usesOneConn(send sendFunc, h habit) bool {
	call := markedCall{habit: h, marker: "caller-1"}
	if h.body != noBody {
		call.bodyBytes = cmp.Or(h.bodyBytes, len(call.marker))
	}
	s.check(send, call)
	firstConn := s.lastConn.Load()
	s.check(send, call)
	return s.lastConn.Load() == firstConn
}

func TestOnlyUnreadBodiesAndSurplusCostTheConnection(t *testing.T) {
	t.Parallel()
	forEachWayToReplica(t, func(t *testing.T, server *habitServer, send sendFunc) {
		for _, h := range habits {
			// A caller can have its response before the connection is back in the pool.
			testkit.Eventually(t, time.Second, fmt.Sprintf("reuse after %q is %t", h.name, h.keepsConn), func() bool {
				return server.usesOneConn(send, h) == h.keepsConn
			})
		}
	})
}

// A handler may go on after its response. Node.js would take the end of the connection for an aborted request.
func TestSpentConnectionStaysOpenUntilNextRequest(t *testing.T) {
	t.Parallel()
	spends := habit{name: "large body", method: "POST", body: readsBody, status: 200, rest: markerBody}
	forEachWayToReplica(t, func(t *testing.T, server *habitServer, send sendFunc) {
		isOpen := func(c *net.TCPConn) bool { return c.SetDeadline(time.Time{}) == nil } // the server closes after EOF
		var spent *net.TCPConn
		// On a busy machine the connection may expire first.
		testkit.Eventually(t, testkit.Deadline, "the connection outlasts its response", func() bool {
			server.check(send, markedCall{habit: spends, marker: "caller-1", bodyBytes: 80_000})
			spent = server.lastConn.Load()
			return testkit.Poll(t.Context(), 200*time.Millisecond, 10*time.Millisecond, func() error {
				if isOpen(spent) {
					return errors.New("still open")
				}
				return nil
			}) != nil
		})
		server.check(send, markedCall{habit: habits[0], marker: "caller-2"})
		testkit.Eventually(t, testkit.Deadline, "the spent connection is closed", func() bool { return !isOpen(spent) })
	})
}

// Python's http.server may serve one connection at a time, so an idle one would hold up the other callers.
func TestConnectionToPythonIsNotKeptAsSpent(t *testing.T) {
	t.Parallel()
	pool := upstream.NewPool(upstream.Options{MaxIdlePerAddress: 1, IdleTimeout: time.Hour, MaxHeaderBytes: 1 << 10})
	defer pool.Close()
	address := startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\n"+pythonServer+"Content-Length: 0\r\n\r\n")
	})
	err := upstream.RoundTrip(t.Context(), pool, upstream.Peer{Address: address}, upstream.ReuseIfReliable,
		upstream.RequestHeader{Method: http.MethodPost, Target: "/", Host: "h"},
		upstream.Body{Size: 1, Bytes: []byte("x")}, func(*http.Response) {})
	if got := pool.IdleCount(); got != 0 || err != nil {
		t.Errorf("idle connections after a POST = %d (%v), want 0", got, err)
	}
}

func TestConnectionBetweenEdgesOutlivesRejection(t *testing.T) {
	t.Parallel()
	server := startHabitServer(t)
	send := sendStored(t, upstream.Options{DiscardsUnreadBodies: true}, server.address)
	if !server.usesOneConn(send, habit{method: "POST", body: readsBody, status: 422, rest: markerBody, keepsConn: true}) {
		t.Error("two rejected POSTs used two connections, want one")
	}
}

// Nagle's algorithm holds back a server's second write until the next request acknowledges the first.
func TestErrorDoesNotQuoteLateSurplus(t *testing.T) {
	t.Parallel()
	address := startScriptedReplica(t, func(c net.Conn, _ *http.Request) { _, _ = io.WriteString(c, "secret"+okResponse) })
	send := sendStored(t, upstream.Options{}, address)
	send(markedCall{habit: habits[0], marker: "x"})
	got := send(markedCall{habit: habits[0], marker: "caller-2"}).body
	if strings.Contains(got, "secret") {
		t.Errorf("error = %q, want it without the surplus", got)
	}
	if want := "Content-Length"; !strings.Contains(got, want) {
		t.Errorf("error = %q, want advice about %s", got, want)
	}
}
