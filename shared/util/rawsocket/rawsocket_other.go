//go:build !linux

package rawsocket

import "net"

// Wrap returns c, because raw system calls are used only on Linux.
func Wrap(c net.Conn) net.Conn { return c }
