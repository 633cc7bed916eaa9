package dockeragent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/atomicfile"
)

const (
	// memoryFile has the only thing that the engine cannot tell again.
	memoryFile = "stopped.json"
	// saveEvery paces the writing of what has changed.
	saveEvery = 5 * time.Second
)

// memory is what memoryFile holds: ids of containers that rest, and why, and of those that are servers with the beginning of the life in
// which they were seen last.
type memory struct {
	StoppedByUser []string             `json:"stoppedByUser"`
	Finished      []string             `json:"finished"`
	Lives         map[string]time.Time `json:"lives"`
}

// remember reads who ended containers, and which lives of servers were seen; without a file nobody is known.
func (d *Driver) remember() (causes map[string]plan.Cause, lives map[string]time.Time) {
	causes = map[string]plan.Cause{}
	if d.o.StateDir == "" {
		return causes, nil
	}
	text, err := os.ReadFile(filepath.Join(d.o.StateDir, memoryFile))
	if errors.Is(err, fs.ErrNotExist) {
		return causes, nil
	}
	var m memory
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	if err != nil {
		d.o.Log.Warn("what the user stopped cannot be read; a function with SlimFaas/ReplicasMin is started again", "err", err)
	}
	for _, id := range m.StoppedByUser {
		causes[id] = plan.User
	}
	for _, id := range m.Finished {
		causes[id] = plan.Itself
	}
	for id := range m.Lives {
		causes[id] = plan.Server
	}
	return causes, m.Lives
}

// save writes who ended containers, where that has changed. Of the user's stops it keeps those before a time.
func (d *Driver) save(before time.Time) {
	d.mu.Lock()
	causes, lives := map[string]plan.Cause{}, map[string]time.Time{}
	for _, w := range d.workloads {
		for id, cause := range w.plan.Causes(before) {
			causes[id] = cause
			if cause == plan.Server {
				lives[id] = w.facts[id].plan.Started
			}
		}
	}
	same := maps.Equal(causes, d.saved) && maps.EqualFunc(lives, d.lives, time.Time.Equal)
	d.mu.Unlock()
	if d.o.StateDir == "" || same {
		return
	}
	list := func(cause plan.Cause) []string {
		return slices.Sorted(func(yield func(string) bool) {
			for id, of := range causes {
				if of == cause && !yield(id) {
					return
				}
			}
		})
	}
	m := memory{StoppedByUser: list(plan.User), Finished: list(plan.Itself), Lives: lives}
	text, err := json.Marshal(m)
	if err == nil {
		err = atomicfile.Write(filepath.Join(d.o.StateDir, memoryFile), text)
	}
	if err != nil {
		d.o.Log.Warn("what the user stopped cannot be written", "err", fmt.Errorf("writing %s: %w", memoryFile, err))
		return
	}
	d.mu.Lock()
	d.saved, d.lives = causes, lives
	d.mu.Unlock()
}
