package components

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
)

// startupMonitor detects that the stack, the set of processes that the supervisor runs, cannot start: before
// it is ready, every process of one program (edge, queue or scaler) has failed twice. The processes of a
// program share their settings, so a setting must be wrong. A single queue node with damaged data does not
// abort the start.
type startupMonitor struct {
	abortStart func(error) // stops the stack with the given cause
	logDir     string

	mu                 sync.Mutex
	finished           bool           // the stack is ready or the start was aborted, so failures are ignored
	viableProcessCount map[string]int // by program name: how many of its processes have not yet failed twice
	failureCount       map[string]int // by process name
}

// newStartupMonitor returns a monitor. processCounts holds the number of processes of each program.
func newStartupMonitor(processCounts map[string]int, logDir string, abort func(error)) *startupMonitor {
	return &startupMonitor{
		abortStart:         abort,
		logDir:             logDir,
		viableProcessCount: processCounts,
		failureCount:       map[string]int{},
	}
}

// markReady ends the monitoring. From now on, failed processes are restarted indefinitely.
func (m *startupMonitor) markReady() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.finished = true
}

// recordFailure notes that a process, such as "queue-0", has failed, and aborts the start if it cannot
// succeed.
func (m *startupMonitor) recordFailure(process, exitDescription, lastOutputLine string) {
	program, _, _ := strings.Cut(process, "-")
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failureCount[process]++
	if m.finished || m.failureCount[process] != 2 {
		return
	}
	m.viableProcessCount[program]--
	if m.viableProcessCount[program] == 0 {
		m.finished = true
		m.abortStart(fmt.Errorf("starting %s: it keeps exiting (%s): %s (logs: %s)",
			process, exitDescription, errorFromLogLine(lastOutputLine), m.logDir))
	}
}

// keepsExiting reports whether a process has failed twice during a start that is still under way.
func (m *startupMonitor) keepsExiting(process string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.finished && m.failureCount[process] >= 2
}

// errorFromLogLine returns the err attribute of a log line, or the whole line if it has none.
func errorFromLogLine(line string) string {
	_, quoted, found := strings.Cut(line, " err=")
	if reason, err := strconv.Unquote(quoted); found && err == nil {
		return reason
	}
	return line
}
