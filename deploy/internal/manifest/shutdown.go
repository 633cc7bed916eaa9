package manifest

import (
	"slices"
	"strings"
)

// defaultShutdownSeconds is a function's grace period between its stop signal and SIGKILL.
const defaultShutdownSeconds = 5

// stopSignals are the values of shutdown.signal. SIGKILL is missing because it leaves no grace period.
var stopSignals = []string{"SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGWINCH"}

// readShutdown reads a function's `shutdown:`, which may be nil. The key turns on the POST unless it only sets the
// signal, or the function does not speak HTTP and no path is given.
func (b *manifestBuilder) readShutdown(n *node, keyPath string, isTCPOnly bool) Shutdown {
	out := Shutdown{
		Timeout: b.readSecondsAsDuration(n.get("timeoutSeconds"), keyPath+".timeoutSeconds", defaultShutdownSeconds),
	}
	signal := n.get("signal")
	if signal != nil {
		out.Signal = "SIG" + strings.TrimPrefix(strings.ToUpper(signal.text), "SIG")
		if !slices.Contains(stopSignals, out.Signal) {
			b.addProblem(signal, keyPath+".signal", "must be one of %s, found %s", strings.Join(stopSignals, ", "),
				signal.displayValue())
		}
	}
	setsOnlySignal := signal != nil && n.get("timeoutSeconds") == nil
	if n.get("path") != nil || (n != nil && !setsOnlySignal && !isTCPOnly) {
		out.Path = b.readURLPath(n.get("path"), keyPath+".path", "/shutdown")
	}
	return out
}
