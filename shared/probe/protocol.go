package probe

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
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
