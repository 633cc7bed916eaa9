package socket

import "net"

// Quiet is the former name of WithRawSyscalls.
//
// Deprecated: Use WithRawSyscalls.
func Quiet(c net.Conn) net.Conn {
	return WithRawSyscalls(c)
}
