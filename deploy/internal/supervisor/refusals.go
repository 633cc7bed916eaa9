package supervisor

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
)

// refusals notice a start that cannot succeed: every process of one program has ended by itself, and again when it was
// started anew, before the stack was ready. All of them have the same settings, so one of these is wrong. A single queue
// node whose data is damaged keeps nobody from working.
type refusals struct {
	give func(error) // ends the stack with the reason
	logs string

	mu      sync.Mutex
	over    bool
	waiting map[string]int // processes of a program that have not refused yet
	ended   map[string]int // how often a process has ended
}

// newRefusals are of so many processes for each program.
func newRefusals(processes map[string]int, logs string, give func(error)) *refusals {
	return &refusals{give: give, logs: logs, waiting: processes, ended: map[string]int{}}
}

// ready ends the watch: from now on what dies is started again, for ever.
func (r *refusals) ready() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.over = true
}

// add is told that a process has ended by itself, and the last line that it printed.
func (r *refusals) add(process, ended, line string) {
	program, _, _ := strings.Cut(process, "-")
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended[process]++
	if r.over || r.ended[process] != 2 {
		return
	}
	r.waiting[program]--
	if r.waiting[program] == 0 {
		r.over = true
		r.give(fmt.Errorf("starting %s: it ends again and again (%s): %s (logs: %s)", process, ended, reasonOf(line), r.logs))
	}
}

// reasonOf is the error in a line of a program's log, or the whole line.
func reasonOf(line string) string {
	_, quoted, found := strings.Cut(line, " err=")
	if reason, err := strconv.Unquote(quoted); found && err == nil {
		return reason
	}
	return line
}
