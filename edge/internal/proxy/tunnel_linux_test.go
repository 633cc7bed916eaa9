package proxy_test

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/httpserver"
)

// tunnelEnd is the caller's or the function's end of an upgraded connection.
type tunnelEnd struct {
	net.Conn
	socket *net.TCPConn
}

func (e tunnelEnd) expect(t *testing.T, want string, wantErr error) {
	t.Helper()
	if got, err := io.ReadAll(e); string(got) != want || !errors.Is(err, wantErr) {
		t.Errorf("got %q and %v, want %q and %v", got, err, want, wantErr)
	}
}

func openTunnel(t *testing.T, useTLS bool) (caller, function tunnelEnd) {
	const upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
	functionConns := make(chan net.Conn, 1)
	config := edgetest.Config{FastPath: true}
	if useTLS {
		withCertificate := httptest.NewTLSServer(nil)
		withCertificate.Close()
		config.ConfigureServer = func(o *httpserver.Options) { o.TLS = withCertificate.TLS }
	}
	e := edgetest.Start(t, config, startRawFunction(t, func(conn net.Conn, r *bufio.Reader) {
		if _, err := r.Peek(1); err != nil {
			return // the edge has abandoned a dial that timed out during a stall
		}
		readHeaderLines(r)
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\n"+upgrade)
		functionConns <- conn
		<-t.Context().Done()
	}))
	conn, err := net.Dial("tcp", e.Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	caller = tunnelEnd{conn, conn.(*net.TCPConn)}
	if useTLS {
		caller.Conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
	}
	_, _ = io.WriteString(caller, "GET /function/app/ HTTP/1.1\r\nHost: e\r\n"+upgrade)
	if lines := readHeaderLines(bufio.NewReader(caller)); lines[0] != "HTTP/1.1 101 Switching Protocols" {
		t.Fatalf("response to the upgrade = %q, want HTTP/1.1 101 Switching Protocols", lines)
	}
	accepted := <-functionConns
	_ = accepted.SetDeadline(time.Now().Add(time.Minute))
	return caller, tunnelEnd{accepted, accepted.(*net.TCPConn)}
}

// forEachTunnel runs test with the caller and the function in each role, with and without TLS.
func forEachTunnel(t *testing.T, test func(t *testing.T, first, second tunnelEnd)) {
	for name, useTLS := range map[string]bool{"TCP": false, "TLS": true} {
		t.Run(name+"/caller first", func(t *testing.T) {
			caller, function := openTunnel(t, useTLS)
			test(t, caller, function)
		})
		t.Run(name+"/function first", func(t *testing.T) {
			caller, function := openTunnel(t, useTLS)
			test(t, function, caller)
		})
	}
}

func TestTunnelPassesOnReset(t *testing.T) {
	t.Parallel()
	forEachTunnel(t, func(t *testing.T, first, second tunnelEnd) {
		_, _ = io.WriteString(first, "last words")
		_ = first.socket.SetLinger(0)
		_ = first.socket.Close()
		second.expect(t, "last words", syscall.ECONNRESET)
	})
}

func TestTunnelPassesOnHalfClose(t *testing.T) {
	t.Parallel()
	forEachTunnel(t, func(t *testing.T, first, second tunnelEnd) {
		_, _ = io.WriteString(first, "question")
		_ = first.Conn.(interface{ CloseWrite() error }).CloseWrite()
		second.expect(t, "question", nil)
		_, _ = io.WriteString(second, "reply")
		_ = second.Close()
		first.expect(t, "reply", nil)
	})
}
