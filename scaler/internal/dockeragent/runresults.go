package dockeragent

import (
	"fmt"
	"path/filepath"

	"github.com/slimfaas/slimfaas/shared/ledger"
)

// resultsFileName is the file with the results of runs whose containers were removed at shutdown. The queue
// may not have received those results yet, and would otherwise start the runs again.
const resultsFileName = "ends.json"

func (r *runManager) resultsFile() ledger.ResultFile {
	return ledger.ResultFile(filepath.Join(r.stateDir, resultsFileName))
}

// saveResults writes the results of ended runs to disk. It returns the names of those runs, whose containers
// can now be removed.
func (r *runManager) saveResults() (saved map[string]bool, err error) {
	saved = map[string]bool{}
	if r.stateDir == "" {
		return saved, nil
	}
	results := r.ledger.Ended()
	if err := r.resultsFile().Save(results); err != nil {
		return nil, fmt.Errorf("writing run results: %w", err)
	}
	for _, result := range results {
		saved[result.Name] = true
	}
	return saved, nil
}

// restoreResults loads the results that the previous agent saved. Scalers drop the runs whose results the
// queue has.
func (r *runManager) restoreResults() {
	if r.stateDir == "" {
		return
	}
	results, err := r.resultsFile().Read()
	if err != nil {
		r.log.Warn("cannot read saved run results; runs whose result the queue lacks will start again", "err", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, result := range results {
		if r.runs[result.Name] == nil {
			r.adoptRun(result).signalFirstState()
		}
	}
}
