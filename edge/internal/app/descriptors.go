package app

import (
	"log/slog"
	"math"
	"syscall"
)

// reservedDescriptors is the number of file descriptors set aside for listeners, event loops, connections to
// the queue, and files.
const reservedDescriptors = 64

// openFileLimit returns RLIMIT_NOFILE, which the Go runtime raises to the hard limit at startup.
func openFileLimit() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}

// fitConnectionLimit lowers configuredLimit (EDGE_MAX_CONNECTIONS) to what the open file limit allows, and
// logs a warning if it does. Callers' connections get two thirds of the descriptors. One third is enough for
// connections to functions, because idle callers and callers that wait for a cold start do not need one. A
// configuredLimit of zero means no limit, and is returned unchanged.
func fitConnectionLimit(configuredLimit, maxOpenFiles int, log *slog.Logger) int {
	affordableLimit := max(1, (maxOpenFiles-min(reservedDescriptors, maxOpenFiles/2))/3*2)
	if configuredLimit <= affordableLimit {
		return configuredLimit
	}
	log.Warn("the open file limit is too low for EDGE_MAX_CONNECTIONS, so fewer connections are allowed; raise it with "+
		"ulimit -n, or with LimitNOFILE for systemd",
		"open_files", maxOpenFiles, "needed", (configuredLimit+1)/2*3+reservedDescriptors, "max_connections", affordableLimit)
	return affordableLimit
}
