//go:build !linux

package upstream

import "syscall"

// wouldReadBlock reports whether the socket has neither input, nor an EOF, nor an error.
func wouldReadBlock(fd uintptr) bool {
	var buf [1]byte
	_, _, err := syscall.Recvfrom(int(fd), buf[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return err == syscall.EAGAIN //nolint:errorlint // it is the errno itself
}
