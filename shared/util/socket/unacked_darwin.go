package socket

import "golang.org/x/sys/unix"

// UnackedBytes returns how many of the bytes written to a TCP socket its peer has yet to acknowledge. Closing the
// socket puts them at risk, because any input then resets the connection. It returns 0 once the connection has ended.
func UnackedBytes(fd uintptr) int {
	if _, err := unix.Getpeername(int(fd)); err != nil {
		return 0
	}
	n, err := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_NWRITE)
	if err != nil {
		return 0
	}
	return n
}
