package jobs

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// The result of a run is written to a file before it is published, and kept until the run is dropped.
// Otherwise a run that finishes while the supervisor is stopping would be repeated after the next start,
// because the queue never received its result.

// publishResult publishes the end of a run. If final is set, it first stores the result, so that the run is
// not repeated after a restart.
func (r *Runner) publishResult(rn *run, final bool, update func(*wire.LocalRun)) {
	published := r.ledger.Run(rn.name)
	update(&published)
	published.EndedUnixMs = time.Now().UnixMilli()
	if final {
		if err := r.results.Save(published); err != nil {
			r.opts.Log.Warn("storing run result failed; the run is repeated if the supervisor stops now",
				"run", published.Name, "err", err)
		}
	}
	r.updateRun(rn, func(now *wire.LocalRun) { *now = published })
	r.mu.Lock()
	deleted := r.runs[published.Name] != rn
	r.mu.Unlock()
	if deleted {
		r.removeRunFiles(published.Name)
	}
}

// removeRunFiles deletes the stored result and the log of a run.
func (r *Runner) removeRunFiles(name string) {
	if err := r.results.Remove(name); err != nil {
		r.opts.Log.Warn("deleting run result failed", "run", name, "err", err)
	}
	r.opts.Host.RemoveLog(name)
}

// loadResults restores the finished runs that an earlier supervisor stored.
func (r *Runner) loadResults() {
	ends, err := r.results.Read()
	if err != nil {
		r.opts.Log.Warn("reading run result failed; the run is repeated unless the queue has its result", "err", err)
	}
	for _, end := range ends {
		r.runs[end.Name] = &run{name: end.Name, job: end.Job, stop: make(chan struct{})}
		r.ledger.Adopt(end)
	}
}
