package jobs

import (
	"cmp"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// The result of a run is written to a file before it is published to the scaler, and kept until the scaler deletes the
// run. The scaler passes the result on to the queue. Without the file, a run that finishes while the supervisor is
// stopping would count as interrupted.

// saveAsInterrupted stores the result that a run has if the supervisor is killed during its next attempt. The queue
// may not have learned of that attempt by then, and would repeat it without counting it.
func (r *Runner) saveAsInterrupted(rn *run) {
	nowUnixMs := time.Now().UnixMilli()
	result := r.runStates.Run(rn.name).AsInterrupted(nowUnixMs)
	result.Attempts++
	result.StartedUnixMs = cmp.Or(result.StartedUnixMs, nowUnixMs)
	r.saveResult(result)
}

func (r *Runner) saveResult(result wire.LocalRun) {
	if err := r.resultStore.Save(result); err != nil {
		r.opts.Log.Warn("storing run result failed; the run counts as interrupted if the supervisor stops now",
			"run", result.Name, "err", err)
	}
}

// publishResult stores and publishes the end of a run.
func (r *Runner) publishResult(rn *run, update func(*wire.LocalRun)) {
	// Start from a copy of the run's last published state.
	finished := r.runStates.Run(rn.name)
	update(&finished)
	finished.EndedUnixMs = time.Now().UnixMilli()
	r.saveResult(finished)
	r.updateRun(rn, func(state *wire.LocalRun) { *state = finished })
	r.mu.Lock()
	// If the scaler deleted the run in the meantime, the result saved above would otherwise stay on disk.
	deleted := r.runs[finished.Name] != rn
	r.mu.Unlock()
	if deleted {
		r.removeRunFiles(finished.Name)
	}
}

// removeRunFiles deletes the stored result and the log of a run.
func (r *Runner) removeRunFiles(name string) {
	if err := r.resultStore.Remove(name); err != nil {
		r.opts.Log.Warn("deleting run result failed", "run", name, "err", err)
	}
	r.opts.ProcessManager.RemoveLog(name)
}

// loadResults restores the finished runs that an earlier supervisor stored.
func (r *Runner) loadResults() {
	results, err := r.resultStore.Read()
	if err != nil {
		r.opts.Log.Warn("reading run result failed; the run counts as interrupted unless the queue has its result",
			"err", err)
	}
	for _, result := range results {
		r.runs[result.Name] = &run{name: result.Name, jobName: result.Job, stopCh: make(chan struct{})}
		// Adopt records the state without sending an event; watches that start later see it.
		r.runStates.Adopt(result)
	}
}
