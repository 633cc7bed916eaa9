package dockeragent

import (
	"fmt"
	"path/filepath"

	"github.com/slimfaas/slimfaas/shared/ledger"
)

// endsFile has how runs have ended whose containers were removed when SlimFaas was stopped. The queue may not have heard of it, and would let
// them begin again.
const endsFile = "ends.json"

func (r *runs) ends() ledger.EndsFile { return ledger.EndsFile(filepath.Join(r.stateDir, endsFile)) }

// keepEnds writes how runs have ended, and gives their names: their containers are needed no more.
func (r *runs) keepEnds() (kept map[string]bool, err error) {
	kept = map[string]bool{}
	if r.stateDir == "" {
		return kept, nil
	}
	ends := r.ledger.Ended()
	if err := r.ends().Keep(ends); err != nil {
		return nil, fmt.Errorf("writing how runs have ended: %w", err)
	}
	for _, end := range ends {
		kept[end.Name] = true
	}
	return kept, nil
}

// recall knows again what the last driver has kept. Scalers drop what the queue has heard of.
func (r *runs) recall() {
	if r.stateDir == "" {
		return
	}
	ends, err := r.ends().Read()
	if err != nil {
		r.log.Warn("how runs have ended cannot be read; those of which the queue has not heard begin again", "err", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, end := range ends {
		if r.runs[end.Name] == nil {
			r.adopt(end).known()
		}
	}
}
