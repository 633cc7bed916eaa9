package httpserver

import (
	"fmt"
	"net/http"

	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// takeBack moves a connection from net/http to the fast path if r is its second simple request in a row, or to the
// event loop if r is an upload and the loop could have served the previous request. For a single such request between
// others, moving there and back would cost more than it saves. If takeBack returns true, net/http does not serve r.
//
// Only Hijack tells what net/http has read ahead, and only a handler can call it. So the header of r is encoded again,
// and put in front of those bytes. Nothing of its body has been consumed yet.
func (p *fastPath) takeBack(w http.ResponseWriter, r *http.Request) bool {
	c := requestConn(r)
	hasSimpleFraming, isUpload := classifyRequest(r)
	followsSimple, followsDetachable := c.lastMayBeSimple, c.detachable
	c.lastMayBeSimple = hasSimpleFraming && !isUpload
	c.detachable = false
	switch {
	case !hasSimpleFraming:
		return false
	case isUpload && !p.countUpload(c, followsDetachable):
		return false
	case !isUpload && !followsSimple:
		return false
	}
	c.lastMayBeSimple = false
	input := encodeHeader(r)
	parser := http1.RequestParser{MaxHeaderBytes: p.maxHeaderBytes()}
	if _, size := parser.Read(r.Context(), input); size == 0 || isUpload != (size > MaxFastPathRequestBytes) {
		return false
	}
	// From here on, a shutdown waits for r as for the first request of a connection, because r may be handed over again.
	c.awaitsNetHTTPRead.Store(true)
	p.server.conns.setState(c, http.StateNew)
	if p.draining.Load() {
		p.server.conns.setState(c, http.StateActive)
		return false
	}
	p.connGoroutines.Add(1)
	c.isLeavingNetHTTP = true
	_, buffers, err := http.NewResponseController(w).Hijack()
	c.isLeavingNetHTTP = false
	if err != nil {
		_ = c.Close()
		p.server.conns.setState(c, http.StateClosed)
		p.connGoroutines.Done()
		return true
	}
	buffered, _ := buffers.Peek(buffers.Reader.Buffered()) // cannot fail for buffered bytes
	c.unread(append(input, buffered...))
	c.servedOnFastPath = true
	c.crlfSkipper = crlfSkipper{}
	c.readFailed.Store(false) // net/http may have seen a half-close behind r, which the next read repeats
	go func() {
		defer p.connGoroutines.Done()
		if !isUpload || !p.detachUpload(c) {
			p.serve(c, nil)
		}
	}()
	return true
}

// classifyRequest rules out cheaply most requests that are not simple, and all whose framing encodeHeader would lose.
// For the others, it estimates whether they exceed MaxFastPathRequestBytes.
func classifyRequest(r *http.Request) (hasSimpleFraming, isUpload bool) {
	if r.Proto != "HTTP/1.1" || r.Close || r.Method == http.MethodHead || r.ContentLength < 0 {
		return false, false
	}
	size := len(r.RequestURI)
	for name, values := range r.Header {
		for _, value := range values {
			size += len(name) + len(value)
		}
	}
	return true, r.ContentLength >= int64(MaxFastPathRequestBytes-size)
}

// encodeHeader returns the request line and the header of a request that net/http has parsed and validated.
func encodeHeader(r *http.Request) []byte {
	b := fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: %s\r\n", r.Method, r.RequestURI, r.Host)
	for name, values := range r.Header {
		for _, value := range values {
			b = http1.AppendField(b, name, value)
		}
	}
	return append(b, "\r\n"...)
}

// unread makes the next reads of c.stream return input, before anything else that was read ahead. It keeps input.
func (c *conn) unread(input []byte) {
	if c.tls != nil {
		c.tls.readAhead = append(input, c.tls.readAhead...)
	} else {
		c.readAhead = append(input, c.readAhead...)
	}
}
