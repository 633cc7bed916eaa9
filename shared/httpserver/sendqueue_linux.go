package httpserver

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/util/timescale"
)

// maxUnsentBytes limits the bytes that wait in an HTTP/2 socket for the client's window; bytes in flight do not count.
// A blocked write continues once the client has taken half of them. Without the limit, it would have to take a third
// of a buffer of 4 MiB, and a stream's write timeout would take a steady reader of 16 KB/s for a stalled one.
const maxUnsentBytes = 512 << 10

// limitUnsentBytes applies maxUnsentBytes to a connection.
func limitUnsentBytes(c syscall.Conn) {
	withSocket(c, func(fd uintptr) {
		// Without the option, progress is merely noticed later.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsentBytes)
	})
}

// timeUntilStalled returns how long it will take until the peer has accepted no output for timeout. The kernel sends
// data only when the peer's window has space, and a dead peer acknowledges none of it.
func timeUntilStalled(fd uintptr, timeout time.Duration) time.Duration {
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return 0
	}
	if info.Notsent_bytes == 0 && info.Unacked == 0 && info.State != unix.BPF_TCP_CLOSE {
		return timeout // the peer has accepted everything, so it is this process that is late
	}
	return timeout - time.Duration(max(info.Last_data_sent, info.Last_ack_recv))*time.Millisecond
}

// isStillSending reports whether a socket has output that is worth a lingering close. The last packets of a response
// are not, and neither is output that the client has long stopped reading.
func isStillSending(fd uintptr) bool {
	const lastPackets = 2 // one with data, and the end of the stream
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil || info.State == unix.BPF_TCP_CLOSE {
		return false
	}
	hasOutput := info.Notsent_bytes > 0 || info.Unacked > lastPackets
	return hasOutput && time.Duration(info.Last_data_sent)*time.Millisecond < timescale.Of(lingerTimeout)
}
