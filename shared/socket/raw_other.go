//go:build !linux

package socket

import "net"

// WithRawSyscalls returns c, because raw system calls are used only on Linux.
func WithRawSyscalls(c net.Conn) net.Conn { return c }
