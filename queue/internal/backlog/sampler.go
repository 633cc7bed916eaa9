package backlog

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// sampleInterval is the shortest time between two samples.
const sampleInterval = time.Second

// Sampler fills a History. It does nothing while the state does not change.
type Sampler struct {
	History
	view       func(read func(*fsm.Machine))
	publicName func(storedName string) string
	changed    notify.Signal
}

// NewSampler returns a Sampler. The caller must arrange for OnApplied and Run to be called.
func NewSampler(view func(read func(*fsm.Machine)), publicName func(storedName string) string) *Sampler {
	return &Sampler{view: view, publicName: publicName, changed: notify.NewSignal()}
}

// OnApplied requests a sample. It never blocks.
func (s *Sampler) OnApplied(uint64, []fsm.Change) { s.changed.Send() }

// Run takes samples until ctx is done.
func (s *Sampler) Run(ctx context.Context) error {
	for {
		s.sample()
		if !notify.Sleep(ctx, sampleInterval) {
			return nil
		}
		select {
		case <-s.changed:
		case <-ctx.Done():
			return nil
		}
	}
}

func (s *Sampler) sample() {
	var functions []fsm.FunctionCounters
	var overflows map[string]stream.Overflow
	nowMs := time.Now().UnixMilli()
	s.view(func(m *fsm.Machine) {
		functions = m.Counters()
		overflows = fsm.StateOf[*stream.State](m).Overflows()
		nowMs = max(nowMs, m.NowUnixMs()) // as for the other statistics
	})
	backlogs := map[string]uint64{}
	for _, f := range functions {
		overflow := overflows[f.Function]
		if count := f.Unfinished() - f.Running - f.Awaiting + overflow.Ready + overflow.Blocked; count > 0 {
			backlogs[s.publicName(f.Function)] += count
		}
	}
	s.Record(backlogs, nowMs)
}
