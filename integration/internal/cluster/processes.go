package cluster

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// CheckNothingLeft fails the test if any process that has belonged to the stack is still alive.
func (c *Cluster) CheckNothingLeft() {
	c.t.Helper()
	err := Await(context.Background(), 5*time.Second, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		for pid, startTicks := range c.startTicksByPID {
			if processStartTicks(pid) == startTicks {
				cmdline, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
				return fmt.Errorf("process %d survived: %s", pid, bytes.ReplaceAll(cmdline, []byte{0}, []byte{' '}))
			}
		}
		return nil
	})
	if err != nil {
		c.t.Error(err)
	}
}

// trackProcesses records all running processes for CheckNothingLeft.
func (c *Cluster) trackProcesses() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range c.Names("") {
		c.trackProcess(c.PID(name))
	}
}

// trackProcess records a process and its start time, unless it has already exited. The caller must hold
// c.mu.
func (c *Cluster) trackProcess(pid int) {
	if startTicks := processStartTicks(pid); startTicks != "" {
		c.startTicksByPID[pid] = startTicks
	}
}

// processStartTicks returns the start time of a process in clock ticks since boot, which together with the
// pid identifies the process uniquely. It returns "" for a zombie or a process that does not exist.
func processStartTicks(pid int) string {
	state, startTicks := readProcStat(pid)
	if state == "Z" {
		return ""
	}
	return startTicks
}

// readProcStat returns a process's state letter and start time, fields 3 and 22 of /proc/PID/stat. Both are
// empty if the process does not exist.
func readProcStat(pid int) (state, startTicks string) {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return "", ""
	}
	fields := strings.Fields(string(raw[bytes.LastIndexByte(raw, ')')+1:]))
	if len(fields) < 20 {
		return "", ""
	}
	return fields[0], fields[19]
}

// StartedAt returns the time at which a process started, with a resolution of 10 ms.
func StartedAt(pid int) (time.Time, error) {
	ticks, err := strconv.ParseInt(processStartTicks(pid), 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("no process %d", pid)
	}
	raw, err := os.ReadFile("/proc/uptime")
	if err != nil {
		return time.Time{}, err
	}
	uptimeSeconds, err := strconv.ParseFloat(strings.Fields(string(raw))[0], 64)
	if err != nil {
		return time.Time{}, err
	}
	bootedAt := time.Now().Add(-time.Duration(uptimeSeconds * float64(time.Second)))
	return bootedAt.Add(time.Duration(ticks) * 10 * time.Millisecond), nil
}

// CheckAlive fails the test if any of the named processes is not running.
func (c *Cluster) CheckAlive(names ...string) {
	c.t.Helper()
	for _, name := range names {
		if c.PID(name) == 0 {
			c.t.Errorf("%s is not running", name)
		}
	}
}
