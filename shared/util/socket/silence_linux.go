package socket

import (
	"context"
	"log/slog"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// ackDelay is the time that a live peer gets to acknowledge the latest retransmission.
	ackDelay = 100 * time.Millisecond
	// checksPerTableRead saves an idle program most reads of /proc. The descriptor table rarely grows.
	checksPerTableRead = 5
)

// WatchAllPeers does what WatchPeer does for every TCP connection of the process, including those that libraries hide,
// until ctx is done. It is for programs that carry no connections of callers.
func WatchAllPeers(ctx context.Context, log *slog.Logger) {
	if err := watchAllPeers(ctx, log); err != nil {
		log.Warn("silent peers are noticed only by pings and timeouts", "err", err)
	}
}

func watchAllPeers(ctx context.Context, log *slog.Logger) error {
	table, err := OpenDescriptorTable()
	if err != nil {
		return err
	}
	defer table.Close()
	ticker := notify.NewTicker(CheckInterval)
	defer ticker.Stop()
	var size int
	for i := 0; ; i++ {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if i%checksPerTableRead == 0 {
			if size, err = table.Size(); err != nil {
				return err
			}
		}
		abortedCount := 0
		for fd := range size {
			if AbortIfSilent(fd) {
				abortedCount++
			}
		}
		if abortedCount > 0 {
			log.Warn("closed connections to silent peers", "count", abortedCount)
		}
	}
}

// AbortIfSilent aborts a TCP connection whose peer's host is silent. It also makes the kernel probe the connection
// whenever it is idle. It ignores other descriptors.
func AbortIfSilent(fd int) (aborted bool) {
	var info unix.TCPInfo
	if !getTCPOption(fd, unix.TCP_INFO, &info) || !IsConnected(&info) {
		return false
	}
	const seconds = int(CheckInterval / time.Second)
	var idleSeconds int32
	if getTCPOption(fd, unix.TCP_KEEPIDLE, &idleSeconds) && int(idleSeconds) != seconds {
		// These fail only if the descriptor has just been closed.
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1)
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPCNT, maxProbes)
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, seconds)
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, seconds)
	}
	return isSilent(&info) && AbortIf(fd, isSilent)
}

// isSilent reports whether a peer has sent nothing for SilenceTimeout, although it was asked several times. Time alone
// is not enough: this machine may have been suspended, and a peer with a full window is asked ever more rarely.
func isSilent(info *unix.TCPInfo) bool {
	silence := time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond
	if !IsConnected(info) || silence < SilenceTimeout {
		return false
	}
	sinceSent := time.Duration(info.Last_data_sent) * time.Millisecond
	ignoresData := info.Retransmits >= 2 && sinceSent >= ackDelay && sinceSent+ackDelay < silence
	return ignoresData || int(info.Probes) >= maxProbes
}

// getTCPOption reads an option with a raw system call, which cannot block, and reports whether that succeeded.
func getTCPOption[T any](fd, option int, value *T) bool {
	size := uint32(unsafe.Sizeof(*value))
	_, _, errno := unix.RawSyscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.IPPROTO_TCP, uintptr(option),
		uintptr(unsafe.Pointer(value)), uintptr(unsafe.Pointer(&size)), 0) //nolint:gosec // package unix has no raw form
	return errno == 0
}
