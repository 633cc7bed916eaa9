package deadpeer

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/notify"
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
	status, err := os.Open("/proc/self/status") // stays open, so that sweeps work while descriptors are short
	if err != nil {
		return err
	}
	defer status.Close()
	var suspects map[int]bool
	for notify.Sleep(ctx, interval) {
		tableSize, err := descriptorTableSize(status)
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

// descriptorTableSize returns a number above all open descriptors. Listing them would cost far more.
func descriptorTableSize(status *os.File) (size int, err error) {
	text, err := io.ReadAll(io.NewSectionReader(status, 0, math.MaxInt64))
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(string(text), "FDSize:")
	if _, err := fmt.Sscan(value, &size); err != nil {
		return 0, fmt.Errorf("reading FDSize in %s: %w", status.Name(), err)
	}
	return size, nil
}

// sweep aborts the dead connections among the last sweep's suspects, and returns the new suspects: the descriptors
// whose peers owe a response. One sighting is not enough, because a peer that had no reason to send anything for a
// long time may be about to respond.
func sweep(tableSize int, lastSuspects map[int]bool, timeout time.Duration) (suspects map[int]bool, abortedCount int) {
	suspects = map[int]bool{}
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
		case lastSuspects[fd] && isDead(info, timeout) && abortIfDead(fd, timeout):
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
	switch info.State {
	case unix.BPF_TCP_SYN_SENT, unix.BPF_TCP_SYN_RECV, unix.BPF_TCP_LISTEN, unix.BPF_TCP_CLOSE:
		return false
	}
	return info.Retransmits > 0 || info.Probes > 0
}

// isDead reports whether a peer owes a response, and has sent nothing for timeout.
func isDead(info *unix.TCPInfo, timeout time.Duration) bool {
	silence := time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond
	return owesResponse(info) && silence >= timeout
}

// abortIfDead aborts a connection without closing its descriptor. The owner may close fd at any moment, and the number
// may be reused, so the decision is made again on a duplicate.
func abortIfDead(fd int, timeout time.Duration) (aborted bool) {
	duplicate, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return false // the next sweep tries again
	}
	defer func() { _ = unix.Close(duplicate) }()
	info, err := unix.GetsockoptTCPInfo(duplicate, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil || !isDead(info, timeout) {
		return false
	}
	// Connecting to AF_UNSPEC discards the pending output, and fails reads and writes with ECONNRESET. After a
	// shutdown, a read would see an ordinary EOF, and a truncated stream would look complete.
	address := unix.RawSockaddr{Family: unix.AF_UNSPEC}
	_, _, errno := unix.Syscall(unix.SYS_CONNECT, uintptr(duplicate),
		uintptr(unsafe.Pointer(&address)), unsafe.Sizeof(address)) //nolint:gosec // package unix has no such Sockaddr
	return errno == 0
}
