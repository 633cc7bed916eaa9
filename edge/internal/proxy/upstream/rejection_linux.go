package upstream

import "syscall"

// setResetAfterFIN makes a close send the usual FIN, and a reset once that is acknowledged. The port is then free,
// and a server on Linux still reads an ordinary EOF.
func setResetAfterFIN(fd int) error {
	return syscall.SetsockoptInt(fd, syscall.IPPROTO_TCP, syscall.TCP_LINGER2, -1)
}
