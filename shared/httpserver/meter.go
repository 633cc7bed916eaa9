package httpserver

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"net/netip"
)

// HTTP2Socket is the reader that Options.MeterHTTP2 is called with.
type HTTP2Socket interface {
	io.Reader
	// Peer returns the client's address.
	Peer() netip.Addr
	// IsIdle reports whether the connection has received its preface and has no open stream.
	IsIdle() bool
}

// socketReader is the HTTP2Socket of a conn.
type socketReader conn

func (r *socketReader) Read(p []byte) (int, error) { return (*conn)(r).readSocket(p) }

func (r *socketReader) Peer() netip.Addr {
	addr, _ := r.remoteAddr.(*net.TCPAddr)
	return addr.AddrPort().Addr().Unmap()
}

func (r *socketReader) IsIdle() bool { return r.bytesReadAtIdle.Load() >= 0 }

// meterIfHTTP2 installs the reader of Options.MeterHTTP2. It must run before net/http gets the connection, which
// receives request bodies before it calls the first handler.
func (p *fastPath) meterIfHTTP2(c *conn) {
	if p.server.options.MeterHTTP2 != nil && c.mayBeHTTP2() {
		c.meter = p.server.options.MeterHTTP2(HTTP2Socket((*socketReader)(c)))
	}
}

// mayBeHTTP2 reports whether the client has chosen HTTP/2 in the TLS handshake, or has begun to send its preface.
func (c *conn) mayBeHTTP2() bool {
	if c.tls != nil {
		return c.tls.state != nil && c.tls.state.NegotiatedProtocol == alpnHTTP2
	}
	start := c.readAhead[:min(len(c.readAhead), len(http2PrefaceStart))]
	return !c.servedOnFastPath && bytes.HasPrefix([]byte(http2PrefaceStart), start)
}

// HTTP2Meter returns the reader that Options.MeterHTTP2 has made for the connection of r, or nil.
func HTTP2Meter(r *http.Request) io.Reader {
	if c := requestConn(r); c != nil {
		return c.meter
	}
	return nil
}
