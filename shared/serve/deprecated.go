package serve

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"
	"time"
)

// Gone is the former name of IsBroken.
//
// Deprecated: Use IsBroken.
func Gone(c net.Conn) (broken bool) {
	return IsBroken(c)
}

// Memo is the former name of ConnCache.
//
// Deprecated: Use ConnCache.
func Memo(r *http.Request) *atomic.Value {
	return ConnCache(r)
}

// Parking is the former name of EventLoop.
//
// Deprecated: Use EventLoop.
type Parking = EventLoop

// MayPark is the former name of MarkDetachable.
//
// Deprecated: Use MarkDetachable.
func MayPark(r *http.Request) {
	MarkDetachable(r)
}

// Parked is the former name of DetachedConn.
//
// Deprecated: Use DetachedConn.
type Parked = DetachedConn

// PlainBuffer is the former name of FastPathBufferSize.
//
// Deprecated: Use FastPathBufferSize.
const PlainBuffer = FastPathBufferSize

// LeaveRest is the former name of DiscardBody.
//
// Deprecated: Use DiscardBody.
func LeaveRest(r *http.Request, timeout time.Duration) {
	DiscardBody(r, timeout)
}

// CanLeaveRest is the former name of CanDiscardBody.
//
// Deprecated: Use CanDiscardBody.
func CanLeaveRest(r *http.Request) bool {
	return CanDiscardBody(r)
}

// Forgo is the former name of IgnoreDisconnect.
//
// Deprecated: Use IgnoreDisconnect.
func Forgo(r *http.Request) {
	IgnoreDisconnect(r)
}

// Duplicate is the former name of DuplicateSocket.
//
// Deprecated: Use DuplicateSocket.
func Duplicate(c syscall.Conn) (fd int, err error) {
	return DuplicateSocket(c)
}

// Attach is the former name of AttachSocket.
//
// Deprecated: Use AttachSocket.
func Attach(fd int) (*net.TCPConn, error) {
	return AttachSocket(fd)
}

// Role is the former name of CallerRole.
//
// Deprecated: Use CallerRole.
func Role(ctx context.Context) string {
	return CallerRole(ctx)
}

// Loopback is the former name of IsLoopbackAddr.
//
// Deprecated: Use IsLoopbackAddr.
func Loopback(addr string) bool {
	return IsLoopbackAddr(addr)
}

// Gone is the former name of Disconnected.
//
// Deprecated: Use Disconnected.
func (w *Watch) Gone() bool {
	return w.Disconnected()
}
