package probe

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"syscall"
	"time"
)

// Errors from Probe which suggest that the server speaks a protocol other than HTTP/1.
var (
	// ErrNotHTTP means that the server sent bytes that do not begin an HTTP/1 response.
	ErrNotHTTP = errors.New("the server does not speak HTTP/1")
	// ErrClosed means that the connection was closed without a single byte. PostgreSQL and Redis respond to HTTP
	// in this way, but so does a port forwarder whose target does not listen yet.
	ErrClosed = errors.New("the connection was closed without a response")
)

// H2CAdvice ends a message about ErrNotHTTP or ErrClosed.
const H2CAdvice = "; if it speaks only HTTP/2, set HttpTransport.Protocol of SlimFaas/Configuration to H2c"

// sendFunc sends a request on conn and returns its final response, of which it reads about maxBytes at most.
type sendFunc func(conn net.Conn, request *http.Request, maxBytes int64) (*http.Response, error)

func sendHTTP1(conn net.Conn, request *http.Request, maxBytes int64) (*http.Response, error) {
	// A non-HTTP server may send a banner and close the connection before the request is written. The write
	// error is ignored then, because the banner can still be read and shows that the server does not speak
	// HTTP.
	if err := request.Write(conn); err != nil && !isClosed(err) {
		return nil, err
	}
	in := bufio.NewReader(io.LimitReader(conn, maxBytes))
	if err := expectHTTP(in); err != nil {
		return nil, err
	}
	response, err := http.ReadResponse(in, request)
	for err == nil && response.StatusCode < 200 && response.StatusCode != http.StatusSwitchingProtocols {
		response, err = http.ReadResponse(in, request) // the final response follows the informational ones
	}
	return response, err
}

func sendH2C(conn net.Conn, request *http.Request, maxBytes int64) (*http.Response, error) {
	response, err := WithH2C(&http.Transport{
		DialContext:            func(context.Context, string, string) (net.Conn, error) { return conn, nil },
		DisableCompression:     true,
		MaxResponseHeaderBytes: maxResponseBytes,
	}).RoundTrip(request)
	if err != nil {
		return nil, fmt.Errorf("over HTTP/2, since HttpTransport.Protocol is H2c: %w", err)
	}
	response.Body = http.MaxBytesReader(nil, response.Body, maxBytes)
	return response, nil
}

// WithH2C returns a copy of transport that speaks only HTTP/2 without TLS.
func WithH2C(transport *http.Transport) *http.Transport {
	h2c := transport.Clone()
	h2c.Protocols = &http.Protocols{}
	h2c.Protocols.SetUnencryptedHTTP2(true)
	return h2c
}

// expectHTTP waits for the first bytes of a response without consuming them. It returns at the first byte that
// rules out HTTP/1, because a binary protocol may never send the end of a line.
func expectHTTP(in *bufio.Reader) error {
	const prefix = "HTTP/"
	for n := 1; n <= len(prefix); n++ {
		got, err := in.Peek(n)
		switch {
		case n == 1 && isClosed(err):
			return ErrClosed
		case err != nil:
			return err
		case string(got) != prefix[:n]:
			return ErrNotHTTP
		}
	}
	return nil
}

// isClosed reports whether err means that the peer has closed or reset the connection.
func isClosed(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// ProbeIdleConnection connects, sends nothing, and succeeds if the server sends a byte or keeps the
// connection open for minOpenTime. It replaces the plain TCP probe behind a port forwarder, which accepts
// connections even before its target does and then closes them. The error wraps ErrClosed in that case.
func (p Prober) ProbeIdleConnection(
	ctx context.Context, host string, port int, minOpenTime time.Duration,
) error {
	conn, err := p.dial(ctx, net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(minOpenTime)) // if this fails, so does Read
	// A deadline in the past interrupts the read when ctx is done.
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	_, err = conn.Read(make([]byte, 1))
	switch {
	case ctx.Err() != nil:
		err = ctx.Err()
	case err == nil, errors.Is(err, os.ErrDeadlineExceeded):
		return nil
	case isClosed(err):
		err = ErrClosed
	}
	return fmt.Errorf("probing port %d: %w", port, err)
}
