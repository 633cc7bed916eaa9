package httpserver

import (
	"context"
	"crypto/tls"
	"math"
	"net"
	"slices"
	"time"
)

// The ALPN names of the protocols that a Server speaks.
const (
	alpnHTTP1 = "http/1.1"
	alpnHTTP2 = "h2"
)

// tlsStream is the plaintext of a TLS connection on the fast path. net/http takes it over like any other
// net.Conn, and gets Request.TLS from its ConnectionState method.
type tlsStream struct {
	*tls.Conn
	socket    *conn
	state     *tls.ConnectionState // nil until the handshake has succeeded
	readAhead []byte               // decrypted already, and returned by the next reads
}

// fastPathTLSConfig returns the TLS configuration with the protocols that http.Server.ServeTLS would offer. It
// returns nil for a server without TLS.
func (o *Options) fastPathTLSConfig() *tls.Config {
	if o.TLS == nil {
		return nil
	}
	config := o.TLS.Clone()
	config.NextProtos = slices.DeleteFunc(slices.Clone(config.NextProtos), func(protocol string) bool {
		return protocol == alpnHTTP1 || protocol == alpnHTTP2
	})
	if !o.HTTP1Only {
		config.NextProtos = append(config.NextProtos, alpnHTTP2)
	}
	config.NextProtos = append(config.NextProtos, alpnHTTP1)
	return config
}

// stream returns the connection on which HTTP is spoken: c itself, or the TLS connection on top of it.
func (c *conn) stream() net.Conn {
	if c.tls != nil {
		return c.tls
	}
	return c
}

// tlsState returns the value of Request.TLS for the fast path's requests.
func (c *conn) tlsState() *tls.ConnectionState {
	if c.tls != nil {
		return c.tls.state
	}
	return nil
}

// newTLSStream puts TLS on top of a new connection.
func (p *fastPath) newTLSStream(c *conn) *tlsStream {
	var socket net.Conn = c
	if p.server.options.Plain {
		socket = newBatchingConn(c)
	}
	return &tlsStream{Conn: tls.Server(socket, p.tlsConfig), socket: c}
}

// openTLS performs the handshake, and waits for the first byte after it. It returns false if the client stays
// silent or leaves. A failed handshake is left for net/http to report, because crypto/tls repeats its error.
func (p *fastPath) openTLS(c *conn) bool {
	if !p.awaitFirstByte(c) {
		return false
	}
	if c.tls.handshake(p.baseCtx, p.server.httpServer.ReadHeaderTimeout) != nil || len(c.readAhead) > 0 {
		return true
	}
	p.server.conns.markSilent(c)
	return p.awaitFirstByte(c)
}

func (s *tlsStream) handshake(ctx context.Context, timeout time.Duration) error {
	_ = s.SetDeadline(time.Now().Add(timeout)) // fails only if closed, and then so does the handshake
	s.socket.isHandshaking = true
	err := s.HandshakeContext(ctx)
	s.socket.isHandshaking = false
	_ = s.SetDeadline(time.Time{})
	if err == nil {
		state := s.ConnectionState()
		s.state = &state
	}
	return err
}

// speaksHTTP1 reports whether the handshake has succeeded and chosen HTTP/1. If not, net/http must get s.Conn.
func (s *tlsStream) speaksHTTP1() bool {
	return s.state != nil && (s.state.NegotiatedProtocol == "" || s.state.NegotiatedProtocol == alpnHTTP1)
}

// Read implements net.Conn.
func (s *tlsStream) Read(p []byte) (int, error) {
	if len(s.readAhead) == 0 {
		return s.Conn.Read(p)
	}
	return s.socket.takeReadAhead(&s.readAhead, p), nil
}

// Write implements net.Conn. It sends the records of p together.
func (s *tlsStream) Write(p []byte) (int, error) { return s.writeExpecting(p, len(p)) }

// WriteBuffers sends the records of all pieces together. The last piece must not be empty.
func (s *tlsStream) WriteBuffers(pieces net.Buffers) error {
	last := len(pieces) - 1
	for _, piece := range pieces[:last] {
		if _, err := s.writeExpecting(piece, math.MaxInt); err != nil {
			return err
		}
	}
	_, err := s.Write(pieces[last])
	return err
}

// writeExpecting writes p, whose records may be held back until expectedBytes have been written.
func (s *tlsStream) writeExpecting(p []byte, expectedBytes int) (int, error) {
	if batching := s.socket.batching; batching != nil {
		batching.expect(expectedBytes)
	}
	return s.Conn.Write(p)
}

// awaitInput blocks until the client sends data, which the next Read returns, or until reading fails. Peeking at
// the socket would not do, because the alert with which a client disconnects looks like data there.
func (s *tlsStream) awaitInput() error {
	if len(s.readAhead) > 0 {
		return nil
	}
	first := make([]byte, 1)
	n, err := s.Conn.Read(first)
	s.readAhead = first[:n]
	if n > 0 {
		return nil // the next read repeats any error
	}
	return err
}

// closeIdle closes a fast path connection that is waiting for a request, unless one has just arrived.
//
// With TLS it only interrupts the read, so that the connection's goroutine sends the closing alert, which may block.
// Bytes that were already read do not keep such a connection open: they may be a key update or part of a record,
// for which the read never returns.
func (c *conn) closeIdle() {
	switch {
	case c.tls == nil && c.isIdleWithoutInput():
		_ = c.Close()
	case c.tls != nil && c.bytesReadAtIdle.Load() >= 0 && !c.hasUnreadInput():
		_ = c.SetReadDeadline(time.Unix(1, 0)) // fails only if closed
	}
}
