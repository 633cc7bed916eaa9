//go:build !linux

package httpserver

import (
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// limitUnsentBytes does nothing outside Linux.
func limitUnsentBytes(syscall.Conn) {}

// timeUntilStalled returns 0, because this system does not tell when a peer last accepted output.
func timeUntilStalled(uintptr, time.Duration) time.Duration { return 0 }

// isStillSending reports whether a socket has output that is worth a lingering close.
func isStillSending(fd uintptr) bool { return socket.UnackedBytes(fd) > 0 }
