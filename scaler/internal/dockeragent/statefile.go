package dockeragent

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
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

// addStopCauses records why w's containers are stopped, apart from the stops by the user after userStopCutoff.
func (s *savedState) addStopCauses(w *workload, userStopCutoff time.Time) {
	for id, cause := range w.planner.StopCausesToSave(userStopCutoff) {
		switch cause { // it returns no others
		case plan.CauseStoppedByUser:
			s.StoppedByUser = append(s.StoppedByUser, id)
		case plan.CauseCompleted:
			s.Finished = append(s.Finished, id)
		case plan.CauseUnexplainedServerStop:
			s.ServerStartTimes[id] = w.containers[id].state.StartedAt
		}
	}
}

// stopCauses returns why containers had stopped, by ID.
func (s *savedState) stopCauses() map[string]plan.StopCause {
	causes := map[string]plan.StopCause{}
	for _, id := range s.StoppedByUser {
		causes[id] = plan.CauseStoppedByUser
	}
	for _, id := range s.Finished {
		causes[id] = plan.CauseCompleted
	}
	// These containers are known to be servers. Why they stopped, if they have, was not saved.
	for id := range s.ServerStartTimes {
		causes[id] = plan.CauseUnexplainedServerStop
	}
	return causes
}

func (s *savedState) isEmpty() bool {
	return len(s.StoppedByUser)+len(s.Finished)+len(s.ServerStartTimes)+len(s.FormerNames) == 0 && s.Memory.IsEmpty()
}

// stateFile reads and writes savedState. It is not safe for concurrent use.
type stateFile struct {
	stateDir   string // empty if nothing is saved
	log        *slog.Logger
	written    []byte               // as last written to the state file
	startTimes map[string]time.Time // start times in the state file, by container ID; see savedState
}

func newStateFile(o Options) *stateFile {
	return &stateFile{
		stateDir: o.StateDir,
		log:      o.Log,
	}
}

// load reads the state file. The result is empty if the file does not exist.
func (f *stateFile) load() (saved savedState) {
	if f.stateDir == "" {
		return saved
	}
	encoded, err := os.ReadFile(filepath.Join(f.stateDir, stateFileName))
	if errors.Is(err, fs.ErrNotExist) {
		return saved
	}
	if err == nil {
		err = json.Unmarshal(encoded, &saved)
	}
	if err != nil {
		f.log.Warn("cannot read the state file; user-stopped functions with SlimFaas/ReplicasMin will be restarted",
			"err", err)
	}
	f.written = []byte{} // the next save rewrites the file, even if nothing is left of its content
	f.startTimes = saved.ServerStartTimes
	return saved
}

// save writes the state file if its content has changed.
func (f *stateFile) save(current *savedState) {
	if f.stateDir == "" || (current.isEmpty() && f.written == nil) {
		return
	}
	slices.Sort(current.StoppedByUser)
	slices.Sort(current.Finished)
	encoded, err := json.Marshal(current)
	if err == nil && !bytes.Equal(encoded, f.written) {
		err = atomicfile.Write(filepath.Join(f.stateDir, stateFileName), encoded)
	}
	if err != nil {
		f.log.Warn("cannot write the state file", "err", fmt.Errorf("writing %s: %w", stateFileName, err))
		return
	}
	f.written = encoded
	f.startTimes = current.ServerStartTimes
}

// isNewlyStarted reports whether one of w's user-created containers is running with a start time that is not
// in the state file. Such a container was started by the user, and is not left over from a previous run of
// this process. The caller holds Driver.mu.
func (f *stateFile) isNewlyStarted(w *workload) bool {
	for id, info := range w.containers {
		if !info.state.IsClone && info.state.Status == plan.Running && !info.state.StartedAt.Equal(f.startTimes[id]) {
			return true
		}
	}
	return false
}
