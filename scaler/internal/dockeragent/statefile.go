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
	// stateFile holds the only state of functions that cannot be recovered from the engine.
	stateFile = "stopped.json"
	// saveInterval is how often changed state is written.
	saveInterval = 5 * time.Second
)

// savedState is the content of stateFile. It lists the IDs of containers that must stay stopped, by reason.
// StartTimes has the last seen start time of each container that is known to be a server.
type savedState struct {
	StoppedByUser []string             `json:"stoppedByUser"`
	Finished      []string             `json:"finished"`
	StartTimes    map[string]time.Time `json:"lives"`
}

// loadState reads the exit causes and the servers' start times from stateFile. Both are empty if it does not
// exist.
func (d *Driver) loadState() (causes map[string]plan.Cause, startTimes map[string]time.Time) {
	causes = map[string]plan.Cause{}
	if d.opts.StateDir == "" {
		return causes, nil
	}
	text, err := os.ReadFile(filepath.Join(d.opts.StateDir, stateFile))
	if errors.Is(err, fs.ErrNotExist) {
		return causes, nil
	}
	var state savedState
	if err == nil {
		err = json.Unmarshal(text, &state)
	}
	if err != nil {
		d.opts.Log.Warn("cannot read the state file; user-stopped functions with SlimFaas/ReplicasMin will be restarted",
			"err", err)
	}
	for _, id := range state.StoppedByUser {
		causes[id] = plan.User
	}
	for _, id := range state.Finished {
		causes[id] = plan.Completed
	}
	for id := range state.StartTimes {
		causes[id] = plan.Server
	}
	return causes, state.StartTimes
}

// saveState writes stateFile if its content has changed. It includes only the user stops that happened before
// the given time, because later ones may turn out to be an engine shutdown.
func (d *Driver) saveState(before time.Time) {
	d.mu.Lock()
	causes, startTimes := map[string]plan.Cause{}, map[string]time.Time{}
	for _, w := range d.workloads {
		for id, cause := range w.plan.Causes(before) {
			causes[id] = cause
			if cause == plan.Server {
				startTimes[id] = w.containers[id].plan.Started
			}
		}
	}
	same := maps.Equal(causes, d.savedCauses) && maps.EqualFunc(startTimes, d.savedStartTimes, time.Time.Equal)
	d.mu.Unlock()
	if d.opts.StateDir == "" || same {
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
	state := savedState{StoppedByUser: list(plan.User), Finished: list(plan.Completed), StartTimes: startTimes}
	text, err := json.Marshal(state)
	if err == nil {
		err = atomicfile.Write(filepath.Join(d.opts.StateDir, stateFile), text)
	}
	if err != nil {
		d.opts.Log.Warn("cannot write the state file", "err", fmt.Errorf("writing %s: %w", stateFile, err))
		return
	}
	d.mu.Lock()
	d.savedCauses, d.savedStartTimes = causes, startTimes
	d.mu.Unlock()
}
