//go:build !linux

package serve

import (
	"syscall"

	"github.com/slimfaas/slimfaas/shared/socket"
)

// limitUnsentBytes does nothing outside Linux.
func limitUnsentBytes(syscall.Conn) {}

// isStillSending reports whether a socket has output that is worth a lingering close.
func isStillSending(fd uintptr) bool { return socket.UnackedBytes(fd) > 0 }
