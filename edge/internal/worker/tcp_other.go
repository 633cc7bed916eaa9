//go:build !linux

package worker

import "net"

// unacknowledged cannot tell on this system, so a worker that is cut off counts as one that is blocked.
func unacknowledged(net.Conn) bool { return false }

// limitUnsent does nothing on this system.
func limitUnsent(net.Conn) {}
