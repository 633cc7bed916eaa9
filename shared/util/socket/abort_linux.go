package socket

import (
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// DescriptorTable tells how far a sweep over the process's descriptors must go.
type DescriptorTable struct {
	status *os.File // stays open, so that sweeps work while descriptors are short
}

// OpenDescriptorTable returns the table of this process. Close it when done.
func OpenDescriptorTable() (DescriptorTable, error) {
	status, err := os.Open("/proc/self/status")
	return DescriptorTable{status}, err
}

// Close releases the table.
func (t DescriptorTable) Close() { t.status.Close() }

// Size returns a number above all open descriptors. Listing them would cost far more.
func (t DescriptorTable) Size() (size int, err error) {
	text, err := io.ReadAll(io.NewSectionReader(t.status, 0, math.MaxInt64))
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(string(text), "FDSize:")
	if _, err := fmt.Sscan(value, &size); err != nil {
		return 0, fmt.Errorf("reading FDSize in %s: %w", t.status.Name(), err)
	}
	return size, nil
}

// IsConnected reports whether a TCP socket has completed its handshake and has not ended.
func IsConnected(info *unix.TCPInfo) bool {
	switch info.State {
	case unix.BPF_TCP_SYN_SENT, unix.BPF_TCP_SYN_RECV, unix.BPF_TCP_LISTEN, unix.BPF_TCP_CLOSE:
		return false
	}
	return true
}

// AbortIf aborts a TCP connection if isDead says so, without closing its descriptor. To its owner, it looks as if the
// peer had reset it. The owner may close fd at any moment, and the number may be reused, so the decision is made on a
// duplicate.
func AbortIf(fd int, isDead func(*unix.TCPInfo) bool) (aborted bool) {
	duplicate, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return false // the next sweep tries again
	}
	defer func() { _ = unix.Close(duplicate) }()
	info, err := unix.GetsockoptTCPInfo(duplicate, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil || !isDead(info) {
		return false
	}
	// Connecting to AF_UNSPEC discards the pending output, and fails reads and writes with ECONNRESET. After a
	// shutdown, a read would see an ordinary EOF, and a truncated stream would look complete.
	address := unix.RawSockaddr{Family: unix.AF_UNSPEC}
	_, _, errno := unix.Syscall(unix.SYS_CONNECT, uintptr(duplicate),
		uintptr(unsafe.Pointer(&address)), unsafe.Sizeof(address)) //nolint:gosec // package unix has no such Sockaddr
	return errno == 0
}
