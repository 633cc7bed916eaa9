package httpserver

import (
	"fmt"
	"net"
	"net/http"

	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// uploadingEventLoop is an EventLoop that also serves uploads: requests that are simple, except that they exceed
// MaxFastPathRequestBytes.
type uploadingEventLoop interface {
	// ParkUpload is Park for a connection on which an upload has begun. readAhead is what has been read of it: the
	// whole header, and at most MaxFastPathRequestBytes in all.
	ParkUpload(d *DetachedConn, readAhead []byte)
}

// countUpload counts an upload that net/http has received, and reports whether the event loop should serve it.
func (p *fastPath) countUpload(c *conn, followsDetachable bool) (shouldDetach bool) {
	_, servesUploads := p.server.options.Parking.(uploadingEventLoop)
	return servesUploads && c.tls == nil && c.resource.Load() == nil && c.detachBackoff.countRequest(followsDetachable)
}

// detachUpload gives the event loop a connection whose readAhead is the start of an upload. If it returns false, the
// connection stays with its goroutine.
func (p *fastPath) detachUpload(c *conn) bool {
	if len(c.readAhead) > MaxFastPathRequestBytes {
		return false
	}
	c.onFastPath.Store(true)
	detached := p.detach(p.server.httpServer.ConnContext(p.baseCtx, c), c, c.RemoteAddr().String())
	if detached == nil {
		return false
	}
	readAhead := c.readAhead
	c.readAhead = nil
	p.server.options.Parking.(uploadingEventLoop).ParkUpload(detached, readAhead)
	return true
}

// continuedUpload is a request that an event loop has begun to serve, and that net/http finishes.
type continuedUpload struct {
	request *http.Request
	handler http.HandlerFunc
	abort   func()
}

// ContinueUpload is like Continue for a request with unreadBytes of its body still in the socket or on their way. The
// body that handler gets is what r.Body has in memory, followed by those bytes, and ContentLength is the sum of both.
// If the connection closes before handler can be called, abort is called instead.
//
// net/http reads that body, so that slow senders and early responses are treated as in any other upload. It is given a
// header that has only what it needs to frame the request and the response.
func (d *DetachedConn) ContinueUpload(r *http.Request, unreadBytes int, handler http.HandlerFunc, abort func()) {
	body := http1.BodyOf(r)
	input := fmt.Appendf(nil, "%s / %s\r\nHost: upload\r\nContent-Length: %d\r\n", r.Method, r.Proto,
		len(body)+unreadBytes)
	for _, value := range r.Header["Connection"] {
		input = http1.AppendField(input, "Connection", value)
	}
	input = append(append(input, "\r\n"...), body...)
	d.upload = &continuedUpload{request: r, handler: handler, abort: abort}
	d.Return(input)
}

// serveContinuedUpload serves c.upload, for which net/http has parsed r.
func (s *Server) serveContinuedUpload(w http.ResponseWriter, r *http.Request, c *conn) {
	upload := c.upload
	request := upload.request.WithContext(r.Context())
	request.Body = r.Body
	request.ContentLength = r.ContentLength
	*r = *request // in place, because net/http looks at the body again after the handler
	s.handleWith(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.upload = nil
		upload.handler(w, r)
	}), w, r)
}

// setConnState is connTracker.setState for the goroutine that serves the connection. It also aborts an upload whose
// connection has closed before its handler was called.
func (s *Server) setConnState(netConn net.Conn, state http.ConnState) {
	if c := unwrapConn(netConn); c != nil {
		c.bodyDeadline.followState(state, s.options.BodyDeadline)
		if state == http.StateClosed && c.upload != nil {
			c.upload.abort()
			c.upload = nil
		}
	}
	s.conns.setState(netConn, state)
}
