//go:build !race

package rawsocket

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// recvfrom and sendto skip the checks that the kernel makes for files in read and write.

func read(fd uintptr, p []byte) (int, error) { return rawSyscall(unix.SYS_RECVFROM, fd, p) }

func write(fd uintptr, p []byte) (int, error) { return rawSyscall(unix.SYS_SENDTO, fd, p) }

// rawSyscall makes the system call with the number trap (recvfrom or sendto) on the non-blocking socket fd,
// without notifying the Go scheduler. p must not be empty.
func rawSyscall(trap, fd uintptr, p []byte) (int, error) {
	n, _, errno := syscall.RawSyscall6(trap, fd,
		uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)), 0, 0, 0) //nolint:gosec // the kernel accesses at most len(p) bytes
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
