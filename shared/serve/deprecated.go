package serve

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"
	"time"
)

// Gone reports whether the connection is closed or its socket has a pending error, such as a reset by the
// peer. It is the former name of IsBroken.
//
// Deprecated: Use IsBroken.
func Gone(c net.Conn) (broken bool) {
	return IsBroken(c)
}

// Memo returns a per-connection value in which a handler can cache data for later requests on the same
// connection. It is the former name of ConnCache.
//
// Deprecated: Use ConnCache.
func Memo(r *http.Request) *atomic.Value {
	return ConnCache(r)
}

// Parking serves fast path connections (those that bypass net/http's server) without a goroutine for each. It
// is the former name of EventLoop.
//
// Deprecated: Use EventLoop.
type Parking = EventLoop

// MayPark records that the server's EventLoop could have served r. It is the former name of MarkDetachable.
//
// Deprecated: Use MarkDetachable.
func MayPark(r *http.Request) {
	MarkDetachable(r)
}

// PlainBuffer is the size of a fast path connection's read buffer, in bytes. It is the former name of
// FastPathBufferSize.
//
// Deprecated: Use FastPathBufferSize.
const PlainBuffer = FastPathBufferSize

// LeaveRest makes the server read and discard the rest of the request body, up to 256 KiB, after it has sent
// the response. It is the former name of DiscardBody.
//
// Deprecated: Use DiscardBody.
func LeaveRest(r *http.Request, timeout time.Duration) {
	DiscardBody(r, timeout)
}

// CanLeaveRest reports whether StopReading and DiscardBody work for r, which requires HTTP/1 without TLS. It
// is the former name of CanDiscardBody.
//
// Deprecated: Use CanDiscardBody.
func CanLeaveRest(r *http.Request) bool {
	return CanDiscardBody(r)
}

// Forgo saves the cost of watching the connection during r. The request's context is then not canceled if the
// client disconnects. It is the former name of IgnoreDisconnect.
//
// Deprecated: Use IgnoreDisconnect.
func Forgo(r *http.Request) {
	IgnoreDisconnect(r)
}

// Duplicate returns a new descriptor for the socket of c, which is not registered with Go's network poller.
// It is the former name of DuplicateSocket.
//
// Deprecated: Use DuplicateSocket.
func Duplicate(c syscall.Conn) (fd int, err error) {
	return DuplicateSocket(c)
}

// Attach turns a descriptor from DuplicateSocket back into a connection. It is the former name of
// AttachSocket.
//
// Deprecated: Use AttachSocket.
func Attach(fd int) (*net.TCPConn, error) {
	return AttachSocket(fd)
}

// Role returns the role of the calling program (such as edge or scaler) as authenticated by RequireToken, or
// "" if the request did not pass through RequireToken. It is the former name of CallerRole.
//
// Deprecated: Use CallerRole.
func Role(ctx context.Context) string {
	return CallerRole(ctx)
}

// Loopback reports whether the listen address addr (host:port) is reachable only from this machine. It is the
// former name of IsLoopbackAddr.
//
// Deprecated: Use IsLoopbackAddr.
func Loopback(addr string) bool {
	return IsLoopbackAddr(addr)
}

// Gone reports whether the client has disconnected. It is the former name of Disconnected.
//
// Deprecated: Use Disconnected.
func (w *Watch) Gone() bool {
	return w.Disconnected()
}
