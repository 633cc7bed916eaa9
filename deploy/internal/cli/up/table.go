package up

import (
	"slices"
	"strings"
	"sync"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// processTable holds the latest state that the supervisor (the background process that runs the project) has
// reported for the functions and the helper processes in the project's manifest. The supervisor reports a
// function as a wire.LocalWorkload, with the requested number of replicas in Wanted, and a helper process as
// a wire.LocalComponent, with processPrefix before its name. It is safe for concurrent use.
type processTable struct {
	mu           sync.Mutex
	functions    map[string]*wire.LocalWorkload
	pidByProcess map[string]int // the manifest's processes; 0 while one is not running
}

func newProcessTable() *processTable {
	return &processTable{functions: map[string]*wire.LocalWorkload{}, pidByProcess: map[string]int{}}
}

func (t *processTable) updateFunction(w *wire.LocalWorkload) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.functions[w.Name] = w
}

func (t *processTable) updateProcess(c *wire.LocalComponent) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pidByProcess[strings.TrimPrefix(c.Name, processPrefix)] = c.PID
}

// shouldBeRunning reports whether the function or process that a restart request names is meant to be
// running. A helper process always is. A function that is scaled to zero is not; one that waits to be
// restarted after a crash is.
func (t *processTable) shouldBeRunning(target wire.LocalRestart) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := t.functions[target.Function]
	return target.Process != "" || w != nil && w.Wanted > 0
}

// pids returns the pids of all running replicas and processes.
func (t *processTable) pids() []int {
	t.mu.Lock()
	defer t.mu.Unlock()
	var pids []int
	for _, w := range t.functions {
		for _, r := range w.Replicas {
			pids = append(pids, r.PID)
		}
	}
	for _, pid := range t.pidByProcess {
		pids = append(pids, pid)
	}
	return slices.DeleteFunc(pids, func(pid int) bool { return pid == 0 })
}
