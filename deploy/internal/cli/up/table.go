package up

import (
	"slices"
	"strings"
	"sync"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// processTable holds the latest state of this project's functions and processes.
type processTable struct {
	mu        sync.Mutex
	functions map[string]*wire.LocalWorkload
	processes map[string]int // the pid by name; 0 while it is not running
}

func newProcessTable() *processTable {
	return &processTable{functions: map[string]*wire.LocalWorkload{}, processes: map[string]int{}}
}

func (t *processTable) setFunction(w *wire.LocalWorkload) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.functions[w.Name] = w
}

func (t *processTable) setProcess(c *wire.LocalComponent) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.processes[strings.TrimPrefix(c.Name, processPrefix)] = c.PID
}

// shouldBeRunning reports whether a target is meant to be running. That includes a function in crash backoff.
func (t *processTable) shouldBeRunning(target wire.LocalRestart) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := t.functions[target.Function]
	return target.Process != "" || w != nil && w.Wanted > 0
}

// pids lists the running processes.
func (t *processTable) pids() []int {
	t.mu.Lock()
	defer t.mu.Unlock()
	var pids []int
	for _, w := range t.functions {
		for _, r := range w.Replicas {
			pids = append(pids, r.PID)
		}
	}
	for _, pid := range t.processes {
		pids = append(pids, pid)
	}
	return slices.DeleteFunc(pids, func(pid int) bool { return pid == 0 })
}
