package httpserver

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// tlsServer is a server with the fast path that requires a client certificate for the name "edge".
type tlsServer struct {
	*Server
	ca           *tlsconf.Authority
	clientConfig *tls.Config
	stop         context.CancelFunc
	runErr       chan error
}

func startTLSServer(t *testing.T, o Options) tlsServer {
	t.Helper()
	ca, err := tlsconf.NewAuthority(time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	o.Name, o.Log, o.Plain = "test", slog.New(slog.DiscardHandler), true
	o.TLS = newCertFiles(t, ca, "queue").Server(tlsconf.Names("edge"))
	s := tlsServer{Server: New(o), ca: ca, clientConfig: newCertFiles(t, ca, "edge").Client(tlsconf.Names("queue"))}
	s.stop, s.runErr = runServer(t, s.Server, time.Minute)
	return s
}

func (s tlsServer) dial(t *testing.T) rawClient {
	t.Helper()
	socket, err := net.Dial("tcp", s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	_ = socket.SetDeadline(time.Now().Add(time.Minute))
	c := tls.Client(socket, s.clientConfig)
	return rawClient{t, c, bufio.NewReader(c)}
}

func (s tlsServer) waitForConn(t *testing.T, description string, match func(*conn) bool) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, description, func() bool { return len(s.conns.filter(match)) > 0 })
}

func isIdle(c *conn) bool { return c.state == http.StateIdle }

func isPolled(c *conn) bool {
	w := c.disconnectWatch.Load()
	return w != nil && w.state.Load() == watchPolling
}

// readBody reads one response and returns its body.
func (c rawClient) readBody() string {
	c.t.Helper()
	resp, err := http.ReadResponse(c.in, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return string(body)
}

// describeTLSRequest responds with the serving path, the protocol, the client's name and the size of the body.
var describeTLSRequest = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
	size, _ := io.Copy(io.Discard, r.Body)
	path, client := "net/http", "nobody"
	if strings.Contains(string(debug.Stack()), "(*fastPath).serve") {
		path = "fast"
	}
	if r.TLS != nil && tlsconf.PeerHasName(r.TLS, "edge") {
		client = "edge"
	}
	fmt.Fprint(w, path, " ", r.Proto, " ", client, " ", size)
})

func TestOnlyDetachableRequestsAreReused(t *testing.T) {
	t.Parallel()
	requests := make(chan *http.Request, 1)
	c := startTLSServer(t, Options{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := fmt.Sprint(r.Header, w.Header(), r.URL.RawQuery)
		w.Header().Set("X-Path", r.URL.Path)
		if r.URL.Path == "/detachable" {
			MarkDetachable(r)
		}
		_, _ = io.WriteString(w, body)
		requests <- r
	})}).dial(t)
	send := func(target, fields, want string) *http.Request {
		t.Helper()
		if _, err := io.WriteString(c, "GET "+target+" HTTP/1.1\r\nHost: x\r\n"+fields+"\r\n"); err != nil {
			t.Fatal(err)
		}
		if got := c.readBody(); got != want {
			t.Errorf("%s: the handler saw %q, want %q", target, got, want)
		}
		return <-requests
	}
	detachable := send("/detachable?q", "A: 1\r\nB: 2\r\n", "map[A:[1] B:[2]] map[]q")
	kept := send("/kept", "A: 3\r\n", "map[A:[3]] map[]")
	send("/detachable", "A: 4\r\n", "map[A:[4]] map[]")
	if kept != detachable {
		t.Error("the memory of a detachable request was not reused")
	}
	if kept.URL.Path != "/kept" || kept.Header.Get("A") != "3" {
		t.Errorf("a request that the handler kept has become %v %v", kept.URL, kept.Header)
	}
}

func TestTLSRequestsKeepClientCertificateAcrossHandover(t *testing.T) {
	t.Parallel()
	c := startTLSServer(t, Options{Handler: describeTLSRequest}).dial(t)
	const post = "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: "
	for _, step := range []struct{ request, want string }{
		{simpleGet, "fast HTTP/1.1 edge 0"},
		{post + "2\r\n\r\nhi", "fast HTTP/1.1 edge 2"},
		{post + "50000\r\n\r\n" + strings.Repeat("x", 50000), "net/http HTTP/1.1 edge 50000"},
		{simpleGet, "net/http HTTP/1.1 edge 0"},
	} {
		if _, err := io.WriteString(c, step.request); err != nil {
			t.Fatal(err)
		}
		if got := c.readBody(); got != step.want {
			t.Errorf("got %q, want %q", got, step.want)
		}
	}
}

func TestTLSFastPathNegotiatesProtocol(t *testing.T) {
	t.Parallel()
	for http1Only, want := range map[bool]string{false: "net/http HTTP/2.0 edge 0", true: "fast HTTP/1.1 edge 0"} {
		s := startTLSServer(t, Options{Handler: describeTLSRequest, HTTP1Only: http1Only})
		transport := &http.Transport{TLSClientConfig: s.clientConfig, ForceAttemptHTTP2: true}
		t.Cleanup(transport.CloseIdleConnections)
		resp, err := (&http.Client{Transport: transport}).Get("https://" + s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		got, _ := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if string(got) != want {
			t.Errorf("HTTP1Only %t: got %q, want %q", http1Only, got, want)
		}
	}
}

func TestTLSFastPathRejectsUntrustedClients(t *testing.T) {
	t.Parallel()
	s := startTLSServer(t, Options{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("a request reached the handler")
	})})
	for name, config := range map[string]*tls.Config{
		"no certificate": {InsecureSkipVerify: true},
		"another name":   newCertFiles(t, s.ca, "scaler").Client(tlsconf.Names("queue")),
	} {
		s.clientConfig = config
		c := s.dial(t)
		_, _ = io.WriteString(c, simpleGet) // may already report the rejection
		if c.readResponse() {
			t.Errorf("%s: got a response", name)
		}
	}
	resp, err := testkit.Client.Get("http://" + s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusBadRequest {
		t.Errorf("request without TLS = %s, want 400", resp.Status)
	}
	testkit.Eventually(t, 20*time.Second, "the connections are no longer counted", func() bool {
		open, _ := s.Conns()
		return open == 0
	})
}

func TestTLSServerAdoptsConnectionsWithoutTLS(t *testing.T) {
	t.Parallel()
	s := startTLSServer(t, Options{Handler: describeTLSRequest, AdoptsConns: true})
	port, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = AcceptUntilDone(t.Context(), port, func(c *net.TCPConn) { s.Adopt(c, nil) }) }()
	for useHTTP2, want := range map[bool]string{false: "fast HTTP/1.1 nobody 0", true: "net/http HTTP/2.0 nobody 0"} {
		resp, err := newClient(t, useHTTP2).Get("http://" + port.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		got, _ := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestTLSFastPathDetectsDisconnect(t *testing.T) {
	t.Parallel()
	for name, disconnect := range map[string]func(*tls.Conn) error{
		"alert only":    (*tls.Conn).CloseWrite,
		"without alert": func(c *tls.Conn) error { return c.NetConn().Close() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disconnected := make(chanCloser)
			s := startTLSServer(t, Options{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				var watch Watch
				if !watch.Start(r, disconnected) {
					t.Error("Watch.Start() = false, want true")
					return
				}
				defer watch.Stop()
				<-disconnected
			})})
			c := s.dial(t)
			c.sendGet("/")
			s.waitForConn(t, "the connection is polled", isPolled)
			if err := disconnect(c.Conn.(*tls.Conn)); err != nil {
				t.Fatal(err)
			}
			mustReceive(t, "disconnected", disconnected)
		})
	}
}

// Watching a TLS connection reads from it. That must neither break the connection nor lose a pipelined request.
func TestTLSFastPathKeepsInputOfWatchedConnection(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	s := startTLSServer(t, Options{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/held" {
			select {
			case <-release:
			case <-r.Context().Done():
			}
		}
		fmt.Fprint(w, r.Method, " ", r.URL.Path)
	})})
	c := s.dial(t)
	for _, pipelined := range []bool{false, true} {
		c.sendGet("/held")
		s.waitForConn(t, "the connection is polled", isPolled)
		if pipelined {
			c.sendGet("/next")
			mustReceive(t, "input seen", s.conns.filter(isPolled)[0].disconnectWatch.Load().pollDone)
		}
		release <- struct{}{}
		if got := c.readBody(); got != "GET /held" {
			t.Fatalf("pipelined %v: body of the held response = %q, want %q", pipelined, got, "GET /held")
		}
		if !pipelined { // a poll that is still running would take the next request for a pipelined one
			s.waitForConn(t, "the connection is idle", isIdle)
		}
	}
	if got := c.readBody(); got != "GET /next" {
		t.Errorf("the pipelined request was read as %q", got)
	}
}

// eofRecorder is a connection that records whether a read has reached the end of the stream.
type eofRecorder struct {
	net.Conn
	sawEOF bool
}

func (r *eofRecorder) Read(p []byte) (int, error) {
	n, err := r.Conn.Read(p)
	r.sawEOF = r.sawEOF || errors.Is(err, io.EOF)
	return n, err
}

// OpenSSL reports an error if a connection ends without the closing alert.
func TestTLSFastPathClosesIdleConnectionWithAlert(t *testing.T) {
	t.Parallel()
	s := startTLSServer(t, Options{Handler: describeTLSRequest, IdleTimeout: 100 * time.Millisecond})
	socket := &eofRecorder{Conn: s.dial(t).Conn.(*tls.Conn).NetConn()}
	c := tls.Client(socket, s.clientConfig)
	if _, err := io.WriteString(c, simpleGet); err != nil {
		t.Fatal(err)
	}
	response, err := io.ReadAll(c)
	if err != nil {
		t.Fatalf("reading until the idle connection closes: %v, after %q", err, response)
	}
	if want := "fast HTTP/1.1 edge 0"; !strings.HasSuffix(string(response), want) {
		t.Fatalf("response = %q, want it to end with %q", response, want)
	}
	if socket.sawEOF { // after the alert, crypto/tls reads no further
		t.Error("the connection ended without an alert")
	}
}

func TestIncompleteTLSRecordDoesNotPreventIdleTimeout(t *testing.T) {
	t.Parallel()
	s := startTLSServer(t, Options{Handler: describeTLSRequest, IdleTimeout: 500 * time.Millisecond})
	c := s.dial(t)
	c.sendGet("/")
	c.readBody()
	testkit.Eventually(t, 20*time.Second, "the request has ended", s.conns.hasNoRequests)
	const applicationDataRecord = 23
	_, _ = c.Conn.(*tls.Conn).NetConn().Write([]byte{applicationDataRecord}) // fails if the timeout has passed
	testkit.Eventually(t, 20*time.Second, "the connection is closed", func() bool {
		open, _ := s.Conns()
		return open == 0
	})
}

func TestTLSFastPathEnforcesConnectionLimitAndDrains(t *testing.T) {
	t.Parallel()
	blocker := newBlockingHandler()
	s := startTLSServer(t, Options{
		MaxConns: 1,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/held" {
				blocker.ServeHTTP(w, r)
			}
		}),
	})
	idle := s.dial(t)
	idle.sendGet("/")
	idle.readBody()
	s.waitForConn(t, "the first connection is idle", isIdle)
	busy := s.dial(t)
	busy.sendGet("/held")
	mustReceive(t, "entered", blocker.entered)
	if idle.readResponse() {
		t.Error("the idle connection was not evicted")
	}
	if s.dial(t).Conn.(*tls.Conn).HandshakeContext(t.Context()) == nil {
		t.Error("a connection over the limit completed its handshake")
	}
	s.stop()
	testkit.Eventually(t, 20*time.Second, "the server drains", s.listener.draining.Load)
	close(blocker.release)
	if !busy.readResponse() {
		t.Error("the request in progress got no response")
	}
	if err := mustReceive(t, "stopped", s.runErr); err != nil {
		t.Error(err)
	}
}
