package dockeragent

import (
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// isTerminationSignal reports whether signal stops the container, as opposed to, say, reloading it. Events
// give signals by number, while an image's StopSignal is usually a name.
func isTerminationSignal(signal string, info *containerInfo) bool {
	switch number := signalNumber(signal); number {
	case 0:
		return false
	case unix.SIGINT, unix.SIGQUIT, unix.SIGABRT, unix.SIGKILL, unix.SIGTERM:
		return true
	default:
		return info != nil && number == signalNumber(info.inspected.Config.StopSignal)
	}
}

// signalNumber parses a signal in the forms that the engine accepts: 28, SIGWINCH, WINCH or SIGRTMIN+3. It
// returns 0 for anything else.
func signalNumber(text string) unix.Signal {
	const firstRealTimeSignal = 34 // SIGRTMIN as programs see it
	if n, err := strconv.Atoi(text); err == nil && n > 0 {
		return unix.Signal(n)
	}
	name := "SIG" + strings.TrimPrefix(strings.ToUpper(text), "SIG")
	if offset, ok := strings.CutPrefix(name, "SIGRTMIN"); ok {
		n, _ := strconv.Atoi(offset) // 0 for SIGRTMIN itself
		return firstRealTimeSignal + unix.Signal(n)
	}
	return unix.SignalNum(name)
}
