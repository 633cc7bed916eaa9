package serve

import (
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// Gone is the former name of [IsBroken].
//
// Deprecated: Use IsBroken.
func Gone(c net.Conn) (broken bool) {
	return IsBroken(c)
}

// Memo is the former name of [ConnCache].
//
// Deprecated: Use ConnCache.
func Memo(r *http.Request) *atomic.Value {
	return ConnCache(r)
}

// Parking is the former name of [EventLoop].
//
// Deprecated: Use EventLoop.
type Parking = EventLoop

// MayPark is the former name of [MarkDetachable].
//
// Deprecated: Use MarkDetachable.
func MayPark(r *http.Request) {
	MarkDetachable(r)
}

// Parked is the former name of [DetachedConn].
//
// Deprecated: Use DetachedConn.
type Parked = DetachedConn

// PlainBuffer is the former name of [FastPathBufferSize].
//
// Deprecated: Use FastPathBufferSize.
const PlainBuffer = FastPathBufferSize

// LeaveRest is the former name of [DiscardBody].
//
// Deprecated: Use DiscardBody.
func LeaveRest(r *http.Request, timeout time.Duration) {
	DiscardBody(r, timeout)
}

// CanLeaveRest is the former name of [CanDiscardBody].
//
// Deprecated: Use CanDiscardBody.
func CanLeaveRest(r *http.Request) bool {
	return CanDiscardBody(r)
}

// Forgo is the former name of [IgnoreDisconnect].
//
// Deprecated: Use IgnoreDisconnect.
func Forgo(r *http.Request) {
	IgnoreDisconnect(r)
}
