package httpserver

import (
	"io"
	"net/http"
)

// closedResource takes the place of the resource of a connection that has ended.
var closedResource = new(io.Closer)

// ConnResource returns the resource that belongs to the connection of r. If there is none yet and create is not nil,
// it makes one. The server closes the resource when the connection is closed or hijacked, and keeps the connection
// out of its EventLoop until then. The streams of an HTTP/2 connection share one resource.
//
// ConnResource returns nil if the connection has ended, or r was not received by a Server.
func ConnResource(r *http.Request, create func() io.Closer) io.Closer {
	c := requestConn(r)
	if c == nil {
		return nil
	}
	if create != nil && c.resource.Load() == nil {
		created := create()
		if !c.resource.CompareAndSwap(nil, &created) {
			_ = created.Close()
		}
	}
	if resource := c.resource.Load(); resource != nil {
		return *resource
	}
	return nil
}

// closeResource closes the connection's resource, if it has one, and keeps it from getting another.
func (c *conn) closeResource() {
	if resource := c.resource.Swap(closedResource); resource != nil && resource != closedResource {
		_ = (*resource).Close()
	}
}
