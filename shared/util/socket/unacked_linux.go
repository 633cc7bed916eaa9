package socket

import "golang.org/x/sys/unix"

// UnackedBytes returns how many of the bytes written to a TCP socket its peer has yet to acknowledge. Closing the
// socket puts them at risk, because any input then resets the connection. It returns 0 once the connection has ended.
func UnackedBytes(fd uintptr) int {
	n, err := unix.IoctlGetUint32(int(fd), unix.SIOCOUTQ)
	if err != nil || n == 0 {
		return 0
	}
	if _, err := unix.Getpeername(int(fd)); err != nil {
		return 0 // the count stays as it was at the reset
	}
	return int(n)
}
