package jobs

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// The end of a run is in a file before anybody is told of it, and until the run is dropped. Without that, a run that ends while this program
// does would begin again with the next one: the queue has not heard of its end.

// end tells how a run has ended. over: it has ended for good, and does not begin again after the next start.
func (r *Runs) end(ended *run, over bool, alter func(*wire.LocalRun)) {
	published := r.ledger.Run(ended.name)
	alter(&published)
	published.EndedUnixMs = time.Now().UnixMilli()
	if over {
		if err := r.ends.Keep(published); err != nil {
			r.o.Log.Warn("the end of a run could not be kept; it begins again if this program ends now",
				"run", published.Name, "err", err)
		}
	}
	r.change(ended, func(now *wire.LocalRun) { *now = published })
	r.mu.Lock()
	forgotten := r.runs[published.Name] != ended
	r.mu.Unlock()
	if forgotten {
		r.clean(published.Name)
	}
}

// clean removes the files of a run that is forgotten.
func (r *Runs) clean(name string) {
	if err := r.ends.Forget(name); err != nil {
		r.o.Log.Warn("the end of a run could not be forgotten", "run", name, "err", err)
	}
	r.o.Host.RemoveLog(name)
}

// recall adopts the ends that an earlier program has kept.
func (r *Runs) recall() {
	ends, err := r.ends.Read()
	if err != nil {
		r.o.Log.Warn("the end of a run cannot be read; it begins again if the queue has not heard of it", "err", err)
	}
	for _, end := range ends {
		r.runs[end.Name] = &run{name: end.Name, job: end.Job, stop: make(chan struct{})}
		r.ledger.Adopt(end)
	}
}
