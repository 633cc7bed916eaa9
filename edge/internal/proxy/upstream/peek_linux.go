package upstream

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/socket"
)

// wouldReadBlock reports whether the socket has neither input, nor an EOF, nor an error. Where enabled, it uses a
// raw system call, like the reads and writes that follow; see package socket.
func wouldReadBlock(fd uintptr) bool {
	const flags = unix.MSG_PEEK | unix.MSG_DONTWAIT
	var buf [1]byte
	if !socket.Enabled() {
		_, _, err := syscall.Recvfrom(int(fd), buf[:], flags)
		return err == syscall.EAGAIN
	}
	_, _, errno := unix.RawSyscall6(unix.SYS_RECVFROM, fd,
		uintptr(unsafe.Pointer(&buf[0])), 1, flags, 0, 0) //nolint:gosec // the kernel writes at most one byte
	return errno == syscall.EAGAIN
}
