//go:build !race

package socket

import (
	"syscall"
	"unsafe"
)

func read(fd uintptr, p []byte) (int, error) { return hidden(syscall.SYS_READ, fd, p) }

func write(fd uintptr, p []byte) (int, error) { return hidden(syscall.SYS_WRITE, fd, p) }

// hidden makes a system call of which Go's runtime does not know. p is not empty.
func hidden(call, fd uintptr, p []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(call, fd,
		uintptr(unsafe.Pointer(&p[0])), uintptr(len(p))) //nolint:gosec // the kernel keeps to the length
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
