package httpserver

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

const (
	getRequest = "GET / HTTP/1.1\r\nHost: x\r\n\r\n"
	// http2Greeting is the client preface and an empty SETTINGS frame.
	http2Greeting = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"
)

// silentCase is a point at which a new connection falls silent, and what it sends afterwards.
type silentCase struct {
	alpn           string // empty without TLS
	handshakeFirst bool
	isAdopted      bool
	greeting       string
}

var silentCases = map[string]silentCase{
	"HTTP1":                  {greeting: getRequest},
	"HTTP2":                  {greeting: http2Greeting},
	"adopted":                {greeting: getRequest, isAdopted: true},
	"before the ClientHello": {greeting: getRequest, alpn: alpnHTTP1},
	"HTTP1 after handshake":  {greeting: getRequest, alpn: alpnHTTP1, handshakeFirst: true},
	"HTTP2 after handshake":  {greeting: http2Greeting, alpn: alpnHTTP2, handshakeFirst: true},
}

type silentFixture struct {
	silentCase
	*Server
	clientConfig *tls.Config
	redialCount  int
}

// forEachSilentCase runs test with a server for each case. The test starts the server.
func forEachSilentCase(t *testing.T, maxConns int, test func(*testing.T, silentFixture)) {
	for name, c := range silentCases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := silentFixture{silentCase: c}
			o := Options{
				Name:        "test",
				Log:         slog.New(slog.DiscardHandler),
				MaxConns:    maxConns,
				AdoptsConns: c.isAdopted,
				Handler:     http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
				IdleTimeout: time.Hour,
			}
			if c.alpn != "" {
				ca, err := tlsconf.NewAuthority(time.Hour)
				if err != nil {
					t.Fatal(err)
				}
				o.TLS = newCertFiles(t, ca, "queue").Server(tlsconf.Names("edge"))
				f.clientConfig = newCertFiles(t, ca, "edge").Client(tlsconf.Names("queue"))
				f.clientConfig.NextProtos = []string{c.alpn}
			}
			f.Server = newServer(o)
			f.silentTimeout = time.Hour
			test(t, f)
		})
	}
}

// dial returns a connection that has reached the point at which it is silent, and its socket.
func (f silentFixture) dial(t *testing.T) (client rawClient, socket net.Conn) {
	t.Helper()
	address := f.Addr().String()
	if f.isAdopted {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		address = l.Addr().String()
		go func() {
			defer l.Close()
			if c, err := l.AcceptTCP(); err == nil {
				f.Adopt(c, nil)
			}
		}()
	}
	dialedAt := time.Now()
	socket, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	_ = socket.SetDeadline(time.Now().Add(time.Minute))
	c := socket
	if f.alpn != "" {
		c = tls.Client(socket, f.clientConfig)
	}
	if f.handshakeFirst {
		err := c.(*tls.Conn).Handshake()
		// After a stall, the server may have given up, even if the handshake has succeeded on this side.
		if time.Since(dialedAt) > min(f.silentTimeout, f.httpServer.ReadHeaderTimeout) && f.redialCount < 3 {
			_ = socket.Close()
			f.redialCount++
			return f.dial(t)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return rawClient{t, c, bufio.NewReader(c)}, socket
}

// greet sends the first request or the HTTP/2 preface, and expects the server to respond.
func (f silentFixture) greet(t *testing.T, c rawClient) {
	t.Helper()
	if _, err := io.WriteString(c, f.greeting); err != nil {
		t.Fatal(err)
	}
	if _, err := c.in.Peek(1); err != nil {
		t.Fatal(err)
	}
}

// waitForSilence waits until a connection is silent, and makes it older than the grace period.
func (f silentFixture) waitForSilence(t *testing.T) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, "a connection is silent", func() bool {
		f.conns.mu.Lock()
		for c := range f.conns.silentConns {
			c.acceptedAt = time.Now().Add(-firstRequestGracePeriod)
		}
		f.conns.mu.Unlock()
		conns, areSilent := f.conns.reclaimableConns(time.Now())
		return areSilent && (conns[0].bytesRead.Load() > 0) == f.handshakeFirst
	})
}

func expectClosed(t *testing.T, socket net.Conn) {
	t.Helper()
	if _, err := io.Copy(io.Discard, socket); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection is still open")
	}
}

func TestHeaderTimeoutStartsWithFirstByte(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	forEachSilentCase(t, 0, func(t *testing.T, f silentFixture) {
		f.httpServer.ReadHeaderTimeout = time.Second
		runServer(t, f.Server, time.Second)
		silent, _ := f.dial(t)
		f.waitForSilence(t)
		_, slow := f.dial(t)
		_, _ = slow.Write([]byte{22}) // with TLS, the start of a record
		if f.alpn == alpnHTTP2 {
			_, _ = slow.Write([]byte{3, 3, 0xff, 0xff}) // net/http would wait 10 s for the preface
			<-time.After(time.Second)
		}
		expectClosed(t, slow)
		if f.alpn == alpnHTTP2 && !silent.isOpen() {
			t.Error("net/http has started its timeout for the preface")
		}
		_ = silent.SetDeadline(time.Now().Add(time.Minute))
		f.greet(t, silent)
	})
}

func TestSilentConnectionIsClosedAfterItsTimeout(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	forEachSilentCase(t, 0, func(t *testing.T, f silentFixture) {
		f.httpServer.ReadHeaderTimeout = time.Hour
		f.silentTimeout = time.Second
		runServer(t, f.Server, time.Second)
		_, socket := f.dial(t)
		expectClosed(t, socket)
	})
}

func TestSilentConnectionIsEvictedBeforeIdleOne(t *testing.T) {
	t.Parallel()
	forEachSilentCase(t, 2, func(t *testing.T, f silentFixture) {
		runServer(t, f.Server, time.Second)
		idle, _ := f.dial(t)
		f.greet(t, idle)
		_, silent := f.dial(t)
		f.waitForSilence(t)
		newcomer, _ := f.dial(t)
		f.greet(t, newcomer)
		expectClosed(t, silent)
		if open, evicted := f.Conns(); open != 2 || evicted != 1 {
			t.Errorf("%d open and %d evicted, want 2 and 1", open, evicted)
		}
	})
}

func TestShutdownDoesNotWaitForSilentConnection(t *testing.T) {
	t.Parallel()
	forEachSilentCase(t, 0, func(t *testing.T, f silentFixture) {
		stop, runErr := runServer(t, f.Server, time.Minute)
		_, socket := f.dial(t)
		f.waitForSilence(t)
		stop()
		if err := <-runErr; err != nil {
			t.Error(err)
		}
		expectClosed(t, socket)
	})
}

// corkedConn holds back its output until the next read, so that a request travels with the end of the handshake.
type corkedConn struct {
	net.Conn
	out *bufio.Writer
}

func (c corkedConn) Write(p []byte) (int, error) { return c.out.Write(p) }

func (c corkedConn) Read(p []byte) (int, error) {
	if err := c.out.Flush(); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

func TestRequestThatArrivesWithHandshakeIsNotTakenForSilence(t *testing.T) {
	t.Parallel()
	forEachSilentCase(t, 0, func(t *testing.T, f silentFixture) {
		if !f.handshakeFirst {
			return
		}
		runServer(t, f.Server, time.Second)
		f.handshakeFirst = false
		for _, packetBytes := range []int{64 << 10, 3} {
			_, socket := f.dial(t)
			c := tls.Client(corkedConn{socket, bufio.NewWriterSize(socket, packetBytes)}, f.clientConfig)
			f.greet(t, rawClient{t, c, bufio.NewReader(c)})
		}
	})
}
