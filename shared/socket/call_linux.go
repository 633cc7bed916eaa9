//go:build !race

package socket

import (
	"syscall"
	"unsafe"
)

func read(fd uintptr, p []byte) (int, error) { return rawSyscall(syscall.SYS_READ, fd, p) }

func write(fd uintptr, p []byte) (int, error) { return rawSyscall(syscall.SYS_WRITE, fd, p) }

// rawSyscall makes the system call with the number trap (read or write) on the non-blocking socket fd,
// without notifying the Go scheduler. p must not be empty.
func rawSyscall(trap, fd uintptr, p []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(trap, fd,
		uintptr(unsafe.Pointer(&p[0])), uintptr(len(p))) //nolint:gosec // the kernel accesses at most len(p) bytes
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
