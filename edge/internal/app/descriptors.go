package app

import (
	"log/slog"
	"math"
	"syscall"
)

// reservedDescriptors is the number of file descriptors set aside for listeners, event loops, links to the
// queue, and files.
const reservedDescriptors = 64

// openFileLimit returns RLIMIT_NOFILE, which the Go runtime raises to the hard limit at startup.
func openFileLimit() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}

// fitConnectionLimit lowers EDGE_MAX_CONNECTIONS to what the open file limit allows, and logs a warning if it
// does. It leaves a third of the descriptors for connections to functions: only a running call needs one,
// while idle callers and those that wait for a cold start do not. Zero, which means no limit, is returned
// unchanged.
func fitConnectionLimit(wanted, openFiles int, log *slog.Logger) int {
	possible := max(1, (openFiles-min(reservedDescriptors, openFiles/2))/3*2)
	if wanted <= possible {
		return wanted
	}
	log.Warn("the limit of open files is too low for EDGE_MAX_CONNECTIONS, so fewer connections are allowed; "+
		"raise it with ulimit -n, or with LimitNOFILE for systemd",
		"open_files", openFiles, "needed", (wanted+1)/2*3+reservedDescriptors, "max_connections", possible)
	return possible
}
