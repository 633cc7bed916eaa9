package runs

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/slimfaas/slimfaas/scaler/agent/agentstate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// runResultsFileName is the file with the results of job runs whose containers were removed at shutdown. The
// SlimFaas queue, which tracks job runs, may not have received those results yet, and would then take the
// runs for lost.
const runResultsFileName = "ends.json"

func (r *Manager) resultsFile() agentstate.ResultFile {
	return agentstate.ResultFile(filepath.Join(r.stateDir, runResultsFileName))
}

// SaveResults writes the results of ended runs to disk. It returns the names of those runs, whose containers
// can now be removed.
func (r *Manager) SaveResults() (savedNames map[string]bool, err error) {
	savedNames = map[string]bool{}
	if r.stateDir == "" {
		return savedNames, nil
	}
	r.resultsMu.Lock()
	defer r.resultsMu.Unlock()
	results := r.publishedState.FinishedRuns()
	if err := r.resultsFile().Save(results); err != nil {
		return nil, fmt.Errorf("writing run results: %w", err)
	}
	for _, result := range results {
		savedNames[result.Name] = true
	}
	return savedNames, nil
}

// forgetInterruption removes the result of an interrupted run from the file. The run may start again under its name,
// and the next agent must not take the old result for that of the new container.
func (r *Manager) forgetInterruption(name string) error {
	if r.stateDir == "" || !r.publishedState.Run(name).Interrupted {
		return nil
	}
	r.resultsMu.Lock()
	defer r.resultsMu.Unlock()
	results, _ := r.resultsFile().Read() // what cannot be read is not restored either
	return r.resultsFile().Save(slices.DeleteFunc(results, func(result wire.LocalRun) bool { return result.Name == name }))
}

// restoreResults loads the results that were saved at the last shutdown, and publishes them to the scalers. A
// scaler deletes each of these runs once the queue has recorded its result.
func (r *Manager) restoreResults() {
	if r.stateDir == "" {
		return
	}
	results, err := r.resultsFile().Read()
	if err != nil {
		r.log.Warn("cannot read saved run results; runs whose result the queue lacks count as interrupted", "err", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, result := range results {
		if r.runs[result.Name] == nil {
			// adoptRun publishes the result. It is final, so nobody needs to wait for a state from the
			// engine.
			r.adoptRun(result).markInitialStateKnown()
		}
	}
}
