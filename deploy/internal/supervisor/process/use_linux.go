package process

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// Uses says how many bytes one process holds, and how long it has had a processor.
func Uses(pid int) (memory int64, processor time.Duration, err error) {
	e, err := look(pid)
	if err != nil {
		return 0, 0, err
	}
	memory, err = share(pid)
	return memory, e.worked, err
}

// Uses is as the function Uses, for the process and all that it has started. The time of those that have ended
// counts, too.
func (p *Process) Uses() (memory int64, processor time.Duration, err error) {
	for _, pid := range p.Family(false) {
		if e, err := look(pid); err == nil {
			held, _ := share(pid) // one that has just ended holds nothing
			memory, processor = memory+held, processor+e.worked+e.inherited
		}
	}
	if !alive(p.PID, p.ticks) {
		return 0, 0, fmt.Errorf("measuring %s: %w", p.Name, os.ErrProcessDone)
	}
	return memory, processor, nil
}

// share is the proportional set size of a process: a page that n processes have counts 1/n for each. So the workers
// that a server has forked do not count its memory again.
func share(pid int) (int64, error) {
	content, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "smaps_rollup"))
	if err != nil {
		return 0, err
	}
	_, rest, _ := bytes.Cut(content, []byte("\nPss:"))
	var kibibytes int64
	if _, err := fmt.Sscan(string(rest), &kibibytes); err != nil {
		return 0, fmt.Errorf("reading the memory of process %d: %w", pid, err)
	}
	return kibibytes << 10, nil
}
