package upstream

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// wouldReadBlock reports whether the socket has neither input, nor an EOF, nor an error. It uses a raw system call,
// like the reads and writes that follow; see package rawsocket.
func wouldReadBlock(fd uintptr) bool {
	const flags = unix.MSG_PEEK | unix.MSG_DONTWAIT
	var buf [1]byte
	_, _, errno := unix.RawSyscall6(unix.SYS_RECVFROM, fd,
		uintptr(unsafe.Pointer(&buf[0])), 1, flags, 0, 0) //nolint:gosec // the kernel writes at most one byte
	return errno == syscall.EAGAIN
}
