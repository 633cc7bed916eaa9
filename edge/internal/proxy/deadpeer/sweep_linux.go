package deadpeer

import (
	"context"
	"log/slog"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

const (
	// maxProbeInterval replaces the kernel's 120 s between two probes of a full window, so that one lost probe does not
	// make a live peer look dead.
	maxProbeInterval = 60 * time.Second
	// tcpRTOMaxMS is the socket option TCP_RTO_MAX_MS, which exists since Linux 6.15.
	tcpRTOMaxMS = 44
)

// run sweeps once per interval, which must be shorter than timeout.
func run(ctx context.Context, log *slog.Logger, timeout, interval time.Duration) error {
	table, err := socket.OpenDescriptorTable()
	if err != nil {
		return err
	}
	defer table.Close()
	var suspects map[int]bool
	for notify.Sleep(ctx, interval) {
		tableSize, err := table.Size()
		if err != nil {
			return err
		}
		var abortedCount int
		suspects, abortedCount = sweep(tableSize, suspects, timeout)
		if abortedCount > 0 {
			log.Info("closed connections whose peers acknowledge nothing", "count", abortedCount, "timeout", timeout)
		}
	}
	return nil
}

// sweep aborts the dead connections among the last sweep's suspects, and returns the new suspects: the descriptors
// whose peers owe a response. One sighting is not enough, because a peer that had no reason to send anything for a
// long time may be about to respond.
func sweep(tableSize int, lastSuspects map[int]bool, timeout time.Duration) (suspects map[int]bool, abortedCount int) {
	suspects = map[int]bool{}
	hasTimedOut := func(info *unix.TCPInfo) bool { return isDead(info, timeout) }
	for fd := range tableSize {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			continue // not a TCP socket
		}
		if info.Backoff > 0 && info.Notsent_bytes > 0 {
			// Older kernels refuse the option. It is harmless if fd has just been reused.
			_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, tcpRTOMaxMS, int(maxProbeInterval.Milliseconds()))
		}
		switch {
		case !owesResponse(info):
		case lastSuspects[fd] && hasTimedOut(info) && socket.AbortIf(fd, hasTimedOut):
			abortedCount++
		default:
			suspects[fd] = true
		}
	}
	return suspects, abortedCount
}

// owesResponse reports whether a connected peer has not responded to a retransmission or a probe. A live peer with a
// full window responds to each probe.
func owesResponse(info *unix.TCPInfo) bool {
	return socket.IsConnected(info) && (info.Retransmits > 0 || info.Probes > 0)
}

// isDead reports whether a peer owes a response, and has sent nothing for timeout.
func isDead(info *unix.TCPInfo, timeout time.Duration) bool {
	silence := time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond
	return owesResponse(info) && silence >= timeout
}
