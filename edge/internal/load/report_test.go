package load_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fakeBus collects published reports.
type fakeBus struct {
	mu  sync.Mutex
	all []*wire.LoadReport
}

func (b *fakeBus) publish(m *wire.LoadReport) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.all = append(b.all, m)
	return nil
}

// takeReports waits for the reporter to block, and returns the reports published since the last call.
func (b *fakeBus) takeReports() []*wire.LoadReport {
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.all
	b.all = nil
	return all
}

type reporterFixture struct {
	tracker  *load.Tracker
	bus      *fakeBus
	epoch    uint64
	draining map[string][]*wire.DrainReport
}

// startReporter starts a Reporter and consumes its initial full report. It must be called in a synctest
// bubble.
func startReporter(t *testing.T) *reporterFixture {
	s := &reporterFixture{
		tracker: load.NewTracker(), bus: &fakeBus{}, epoch: 7, draining: map[string][]*wire.DrainReport{},
	}
	r := &load.Reporter{
		Tracker: s.tracker, Edge: "edge-0", Incarnation: "i", Epoch: func() uint64 { return s.epoch },
		Draining: func(f string) []*wire.DrainReport { return s.draining[f] }, Publish: s.bus.publish,
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); r.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	first := s.bus.takeReports()
	if len(first) != 1 || !first[0].Full || first[0].Parts != 1 || first[0].Epoch != 7 || first[0].Sequence != 1 {
		t.Fatalf("first report %v", first)
	}
	return s
}

func TestReports(t *testing.T) {
	t.Parallel()
	t.Run("becoming active or idle is reported immediately, other changes later", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := startReporter(t)
			f, r := s.tracker.Function("fib"), &load.Replica{}
			a, _ := f.Begin(r, load.Sync)
			got := s.bus.takeReports()
			if len(got) != 1 || got[0].Full || got[0].Functions[0].InFlight != 1 || got[0].Functions[0].ActiveBefore {
				t.Fatalf("after the first call: %v", got)
			}
			time.Sleep(100 * time.Millisecond)
			b, open := f.Begin(r, load.Sync)
			if open != 2 {
				t.Errorf("open %d", open)
			}
			if got := s.bus.takeReports(); len(got) != 0 {
				t.Fatalf("the second call triggered a report: %v", got)
			}
			b.MarkStreaming()
			a.End()
			a.End()
			time.Sleep(time.Second)
			got = s.bus.takeReports()
			if len(got) != 1 || got[0].Functions[0].InFlight != 1 || got[0].Functions[0].Streams != 1 {
				t.Fatalf("periodic report: %v", got)
			}
			b.End()
			time.Sleep(20 * time.Millisecond)
			got = s.bus.takeReports()
			if len(got) != 1 || got[0].Functions[0].InFlight != 0 || !got[0].Functions[0].ActiveBefore ||
				got[0].Functions[0].AgeMs > 20 {
				t.Fatalf("after the last end: %v", got)
			}
			if s.tracker.Open() != 0 || r.Open() != 0 {
				t.Error("something is left open")
			}
		})
	})
	t.Run("an idle edge sends a full report every five seconds", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := startReporter(t)
			s.tracker.Function("never")
			c, _ := s.tracker.Function("fib").Begin(&load.Replica{}, load.Delivery)
			c.End()
			time.Sleep(1500 * time.Millisecond)
			s.bus.takeReports()
			time.Sleep(time.Second)
			if got := s.bus.takeReports(); len(got) != 1 || got[0].Full || len(got[0].Functions) != 1 {
				t.Fatalf("the change was not repeated: %v", got)
			}
			time.Sleep(2 * time.Second)
			if got := s.bus.takeReports(); len(got) != 0 {
				t.Fatalf("report without a change: %v", got)
			}
			time.Sleep(time.Second)
			got := s.bus.takeReports()
			if len(got) != 1 || !got[0].Full || len(got[0].Functions) != 1 || got[0].Functions[0].AgeMs < 4900 {
				t.Fatalf("the full report: %v", got)
			}
		})
	})
	t.Run("short calls between two reports are activity", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := startReporter(t)
			f, r := s.tracker.Function("fib"), &load.Replica{}
			hold, _ := f.Begin(r, load.Sync)
			time.Sleep(1100 * time.Millisecond)
			s.bus.takeReports()
			c, _ := f.Begin(r, load.Sync)
			c.End()
			time.Sleep(time.Second)
			if got := s.bus.takeReports(); len(got) != 1 || !got[0].Functions[0].ActiveBefore {
				t.Fatalf("a short call was not reported: %v", got)
			}
			hold.End()
		})
	})
	t.Run("the end of a draining replica's last call is reported immediately", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := startReporter(t)
			f, r, other := s.tracker.Function("fib"), &load.Replica{}, &load.Replica{}
			keep, _ := f.Begin(other, load.Sync)
			c, _ := f.Begin(r, load.Sync)
			time.Sleep(1100 * time.Millisecond)
			s.bus.takeReports()
			r.SetDraining(true)
			s.draining["fib"] = []*wire.DrainReport{{Replica: "a", Version: &wire.Version{Epoch: 7, Seq: 9}, Open: 1}}
			f.MarkChanged()
			if got := s.bus.takeReports(); len(got) != 1 || got[0].Functions[0].Draining[0].Version.Seq != 9 {
				t.Fatalf("the drain is not acknowledged: %v", got)
			}
			time.Sleep(50 * time.Millisecond)
			s.draining["fib"] = []*wire.DrainReport{{Replica: "a", Version: &wire.Version{Epoch: 7, Seq: 9}}}
			c.End()
			if got := s.bus.takeReports(); len(got) != 1 || got[0].Functions[0].Draining[0].Open != 0 ||
				got[0].Functions[0].InFlight != 1 {
				t.Fatalf("zero open calls not reported: %v", got)
			}
			for range 8 { // repeated every second, because the scaler waits for it
				time.Sleep(time.Second)
				if got := s.bus.takeReports(); len(got) == 0 || len(got[0].Functions) != 1 ||
					len(got[0].Functions[0].Draining) != 1 {
					t.Fatalf("drain not reported again after a second: %v", got)
				}
			}
			keep.End()
		})
	})
	t.Run("a new epoch triggers a full report", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := startReporter(t)
			s.epoch = 8
			s.tracker.RequestFullReport()
			if got := s.bus.takeReports(); len(got) != 1 || !got[0].Full || got[0].Epoch != 8 {
				t.Fatalf("after the epoch changed: %v", got)
			}
		})
	})
	t.Run("pending requests and wakes count as activity", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := startReporter(t)
			f := s.tracker.Function("fib")
			end := f.BeginPending()
			if got := s.bus.takeReports(); len(got) != 1 || got[0].Functions[0].Parked != 1 || s.tracker.Open() != 1 {
				t.Fatalf("pending request not reported: %v", got)
			}
			end()
			s.tracker.Function("woken").Touch()
			time.Sleep(time.Second)
			got := s.bus.takeReports()
			last := got[len(got)-1].Functions
			if last[len(last)-1].Function != "woken" || !last[len(last)-1].ActiveBefore {
				t.Fatalf("wake not reported: %v", got)
			}
		})
	})
	t.Run("flapping is reported at most every ten milliseconds", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := startReporter(t)
			f, r := s.tracker.Function("fib"), &load.Replica{}
			for range 1000 {
				c, _ := f.Begin(r, load.Sync)
				time.Sleep(100 * time.Microsecond)
				c.End()
			}
			if got := s.bus.takeReports(); len(got) > 12 {
				t.Fatalf("%d reports in 100 ms", len(got))
			}
		})
	})
	t.Run("a full report is split below the bus limit", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := startReporter(t)
			for i := range 2000 {
				s.tracker.Function(fmt.Sprint(strings.Repeat("f", 100), i)).Touch()
			}
			s.tracker.RequestFullReport()
			got := s.bus.takeReports()
			seen := 0
			for i, m := range got {
				if proto.Size(m) > wire.MaxBusMessage || int(m.Part) != i || int(m.Parts) != len(got) || m.Sequence != uint64(i+2) {
					t.Errorf("part %d of %d: %d bytes, sequence %d", m.Part, m.Parts, proto.Size(m), m.Sequence)
				}
				seen += len(m.Functions)
			}
			if seen != 2000 || len(got) < 4 {
				t.Errorf("%d functions in %d parts", seen, len(got))
			}
			s.tracker.Remove("x")
		})
	})
}
