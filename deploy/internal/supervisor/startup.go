package supervisor

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
)

// startupMonitor detects a start that cannot succeed: before the stack is ready, every process of one program
// has failed twice. They all have the same settings, so a setting must be wrong. A single queue node with
// damaged data does not abort the start.
type startupMonitor struct {
	abort  func(error) // stops the stack with the given cause
	logDir string

	mu      sync.Mutex
	done    bool
	healthy map[string]int // by program, the processes that have not failed twice
	exits   map[string]int // by process
}

// newStartupMonitor returns a monitor. processes holds the number of processes of each program.
func newStartupMonitor(processes map[string]int, logDir string, abort func(error)) *startupMonitor {
	return &startupMonitor{abort: abort, logDir: logDir, healthy: processes, exits: map[string]int{}}
}

// markReady ends the monitoring. From now on, failed processes are restarted indefinitely.
func (m *startupMonitor) markReady() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done = true
}

// recordFailure notes that a process has failed. line is its last line of output.
func (m *startupMonitor) recordFailure(process, exit, line string) {
	program, _, _ := strings.Cut(process, "-")
	m.mu.Lock()
	defer m.mu.Unlock()
	m.exits[process]++
	if m.done || m.exits[process] != 2 {
		return
	}
	m.healthy[program]--
	if m.healthy[program] == 0 {
		m.done = true
		m.abort(fmt.Errorf("starting %s: it ends again and again (%s): %s (logs: %s)",
			process, exit, errorFromLogLine(line), m.logDir))
	}
}

// errorFromLogLine returns the err attribute of a log line, or the whole line if it has none.
func errorFromLogLine(line string) string {
	_, quoted, found := strings.Cut(line, " err=")
	if reason, err := strconv.Unquote(quoted); found && err == nil {
		return reason
	}
	return line
}
