package dockeragent

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

const (
	// stateFileName is the file with state of functions that cannot be recovered from Docker: why
	// their containers are stopped, and what earlier deployments have shown.
	stateFileName = "stopped.json"
	// saveInterval is how often changed state is written.
	saveInterval = 5 * time.Second
)

// savedState is the content of the state file. StoppedByUser and Finished list the IDs of containers that
// must stay stopped.
//
// ServerStartTimes lists the containers that have been ready at some time. They are long-running servers, so
// an exit with code 0 does not mean that they have finished. The value is the container's last start time,
// from which the next process tells whether the user has started it in the meantime. Its JSON key, "lives",
// is kept so that existing files can be read.
//
// FormerNames is by container ID.
type savedState struct {
	StoppedByUser    []string             `json:"stoppedByUser"`
	Finished         []string             `json:"finished"`
	ServerStartTimes map[string]time.Time `json:"lives"`
	compose.Memory
	FormerNames map[string]string `json:"formerNames,omitempty"`
}

// loadState reads the stop causes and the servers' start times, by container ID, from the state file. Both
// are empty if the file does not exist. It also restores the rest of savedState.
func (d *Driver) loadState() (causes map[string]plan.StopCause, startTimes map[string]time.Time) {
	causes = map[string]plan.StopCause{}
	if d.opts.StateDir == "" {
		return causes, nil
	}
	encoded, err := os.ReadFile(filepath.Join(d.opts.StateDir, stateFileName))
	if errors.Is(err, fs.ErrNotExist) {
		return causes, nil
	}
	var state savedState
	if err == nil {
		err = json.Unmarshal(encoded, &state)
	}
	if err != nil {
		d.opts.Log.Warn("cannot read the state file; user-stopped functions with SlimFaas/ReplicasMin will be restarted",
			"err", err)
	}
	d.savedState = []byte{} // the next save rewrites the file, even if nothing is left of its content
	d.deployments = compose.NewTracker(state.Memory)
	for id, formerName := range state.FormerNames {
		d.renames[id] = rename{formerName: formerName}
	}
	for _, id := range state.StoppedByUser {
		causes[id] = plan.CauseStoppedByUser
	}
	for _, id := range state.Finished {
		causes[id] = plan.CauseCompleted
	}
	// These containers are known to be servers. Why they stopped, if they have, was not saved.
	for id := range state.ServerStartTimes {
		causes[id] = plan.CauseUnexplainedServerStop
	}
	return causes, state.ServerStartTimes
}

// saveState writes the state file if its content has changed. It omits containers that the user appears to
// have stopped after userStopCutoff, because those stops may turn out to be part of a shutdown of Docker
// itself.
func (d *Driver) saveState(userStopCutoff time.Time) {
	d.mu.Lock()
	if d.hasUnsavedNames {
		d.saveNames()
	}
	causes, startTimes := map[string]plan.StopCause{}, map[string]time.Time{}
	for _, w := range d.workloads {
		for id, cause := range w.planner.StopCausesToSave(userStopCutoff) {
			causes[id] = cause
			if cause == plan.CauseUnexplainedServerStop {
				startTimes[id] = w.containers[id].state.StartedAt
			}
		}
	}
	idsWithCause := func(cause plan.StopCause) []string {
		return slices.Sorted(func(yield func(string) bool) {
			for id, containerCause := range causes {
				if containerCause == cause && !yield(id) {
					return
				}
			}
		})
	}
	if d.hasSynced {
		d.deployments.Prune(time.Now())
		maps.DeleteFunc(d.renames, func(id string, _ rename) bool { return d.workloadByContainer[id] == nil })
	}
	state := savedState{
		StoppedByUser:    idsWithCause(plan.CauseStoppedByUser),
		Finished:         idsWithCause(plan.CauseCompleted),
		ServerStartTimes: startTimes,
		Memory:           d.deployments.Memory(),
		FormerNames:      d.renames.formerNames(),
	}
	previous := d.savedState
	d.mu.Unlock()
	isEmpty := len(causes)+len(state.FormerNames) == 0 && state.Memory.IsEmpty()
	if d.opts.StateDir == "" || (isEmpty && previous == nil) {
		return
	}
	encoded, err := json.Marshal(state)
	if err == nil && !bytes.Equal(encoded, previous) {
		err = atomicfile.Write(filepath.Join(d.opts.StateDir, stateFileName), encoded)
	}
	if err != nil {
		d.opts.Log.Warn("cannot write the state file", "err", fmt.Errorf("writing %s: %w", stateFileName, err))
		return
	}
	d.mu.Lock()
	d.savedState = encoded
	d.savedStartTimes = startTimes
	d.mu.Unlock()
}
