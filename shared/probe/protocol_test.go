package probe

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// serveTCP calls handle for each connection, closes the connection afterwards, and returns the port.
func serveTCP(t *testing.T, handle func(net.Conn)) int {
	t.Helper()
	listener, err := socket.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				handle(conn)
			}()
		}
	}()
	return listener.Addr().(*net.TCPAddr).Port
}

// sendAndWait returns a handler that sends text and then keeps the connection open until the client closes
// it.
func sendAndWait(text string) func(net.Conn) {
	return func(c net.Conn) {
		_, _ = io.WriteString(c, text)
		_, _ = io.Copy(io.Discard, c)
	}
}

func TestProbeRecognizesOtherProtocols(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		handle func(net.Conn)
		want   error
	}{
		"HTTP/2 settings without a line end": {sendAndWait("\x00\x00\x00\x04\x00\x00\x00\x00\x00"), ErrNotHTTP},
		"SMTP greeting":                      {sendAndWait("220 mail ESMTP\r\n"), ErrNotHTTP},
		"one byte":                           {sendAndWait("N"), ErrNotHTTP},
		"TLS alert":                          {sendAndWait("\x15\x03\x01\x00\x02\x02\x46"), ErrNotHTTP},
		"echo":                               {func(c net.Conn) { _, _ = io.Copy(c, c) }, ErrNotHTTP},
		"close before reading":               {func(net.Conn) {}, ErrClosed},
		"close after reading":                {func(c net.Conn) { _, _ = c.Read(make([]byte, 4096)) }, ErrClosed},
		"reset":                              {func(c net.Conn) { _, _ = c.Read(make([]byte, 1)) }, ErrClosed},
		"HTTP/1.0":                           {sendAndWait("HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n"), nil},
	} {
		err := Prober{}.Probe(t.Context(), "127.0.0.1", serveTCP(t, c.handle), &function.Health{Path: "/health"})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestProbeReportsSlowServerAsTimeout(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		prober := Prober{Dial: new(socket.Dialer).DialContext}
		for _, sent := range []string{"", "HT", "HTTP/1.1 200 OK\r\n"} {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			err := prober.Probe(ctx, "127.0.0.1", serveTCP(t, sendAndWait(sent)), &function.Health{Path: "/health"})
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("after %q: got %v, want a timeout", sent, err)
			}
		}
	})
}

func TestProbeIdleConnection(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		handle      func(net.Conn)
		minOpenTime time.Duration
		want        error
	}{
		"forwarder without a target": {func(net.Conn) {}, time.Minute, ErrClosed},
		"server that speaks first":   {sendAndWait("220 mail\r\n"), time.Minute, nil},
		"server that waits":          {sendAndWait(""), 10 * time.Millisecond, nil},
	} {
		err := Prober{}.ProbeIdleConnection(t.Context(), "127.0.0.1", serveTCP(t, c.handle), c.minOpenTime)
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestH2CAppliesToThePortForCalls(t *testing.T) {
	t.Parallel()
	start := func(isH2C bool) int {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.WriteString(w, r.Proto+" "+r.Host)
		}))
		server.Config.Protocols = &http.Protocols{}
		server.Config.Protocols.SetUnencryptedHTTP2(isH2C)
		server.Start()
		t.Cleanup(server.Close)
		return server.Listener.Addr().(*net.TCPAddr).Port
	}
	h2cPort, http1Port := start(true), start(false)
	prober := Prober{H2C: true}
	for port, proto := range map[int]string{0: "HTTP/2.0", h2cPort: "HTTP/2.0", http1Port: "HTTP/1.1"} {
		health := &function.Health{Path: "/", Port: port, Headers: map[string]string{"Host": "app"}, Contains: proto + " app"}
		if err := prober.Probe(t.Context(), "127.0.0.1", h2cPort, health); err != nil {
			t.Errorf("probe of port %d = %v, want success over %s", port, err, proto)
		}
	}
	err := prober.Probe(t.Context(), "127.0.0.1", http1Port, &function.Health{Path: "/"})
	if err == nil || !strings.Contains(err.Error(), "HttpTransport.Protocol") {
		t.Errorf("probe of an HTTP/1 server = %v, want an error that names HttpTransport.Protocol", err)
	}
}
