//go:build !linux

package socket

import "net"

// Quiet returns c. Only Linux lets a program make system calls by itself.
func Quiet(c net.Conn) net.Conn { return c }
