//go:build unix && !darwin

package cli

import (
	"os"
	"strconv"
	"strings"
	"syscall"
)

// isIgnored reports whether this process ignores a signal. signal.Ignored does not know what a process has inherited
// for the signals of job control.
func isIgnored(sig syscall.Signal) bool {
	status, _ := os.ReadFile("/proc/self/status")
	for line := range strings.Lines(string(status)) {
		if digits, ok := strings.CutPrefix(line, "SigIgn:"); ok {
			mask, err := strconv.ParseUint(strings.TrimSpace(digits), 16, 64)
			return err == nil && mask&(1<<(sig-1)) != 0
		}
	}
	return false
}
