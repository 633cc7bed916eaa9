//go:build !linux

package worker

import "net"

// isPeerUnreachable always returns false on this system, so an unreachable worker is treated like a blocked
// one.
func isPeerUnreachable(net.Conn) bool { return false }

// limitUnsent does nothing on this system.
func limitUnsent(net.Conn) {}
