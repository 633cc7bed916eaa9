package socket

import "net"

// Quiet returns a connection that behaves like c, but makes reads and short writes with raw system calls,
// which bypass Go's scheduler. It is the former name of WithRawSyscalls.
//
// Deprecated: Use WithRawSyscalls.
func Quiet(c net.Conn) net.Conn {
	return WithRawSyscalls(c)
}
