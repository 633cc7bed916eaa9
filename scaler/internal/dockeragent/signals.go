package dockeragent

import (
	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
)

// isTerminationSignal reports whether signal stops the container, as opposed to, say, reloading it. Events
// give signals by number, while an image's StopSignal is usually a name.
func isTerminationSignal(signal string, info *containerInfo) bool {
	switch number := engine.SignalNumber(signal); number {
	case 0:
		return false
	case unix.SIGINT, unix.SIGQUIT, unix.SIGABRT, unix.SIGKILL, unix.SIGTERM:
		return true
	default:
		return info != nil && number == engine.SignalNumber(info.inspected.Config.StopSignal)
	}
}
