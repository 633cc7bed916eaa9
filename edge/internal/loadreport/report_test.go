package loadreport_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fakeBus collects published reports.
type fakeBus struct {
	mu      sync.Mutex
	reports []*wire.LoadReport
}

func (b *fakeBus) publish(m *wire.LoadReport) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reports = append(b.reports, m)
	return nil
}

// takeReports waits for the reporter to block, and returns the reports published since the last call.
func (b *fakeBus) takeReports() []*wire.LoadReport {
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	reports := b.reports
	b.reports = nil
	return reports
}

type reporterFixture struct {
	tracker  *loadreport.Tracker
	bus      *fakeBus
	epoch    uint64
	draining map[string][]*wire.DrainReport
}

func (fx *reporterFixture) Epoch() uint64 { return fx.epoch }

func (fx *reporterFixture) ReplicaReport(name string) loadreport.ReplicaReport {
	return loadreport.ReplicaReport{Draining: fx.draining[name]}
}

func (fx *reporterFixture) HasDrainingOrRefusing(name string) bool { return len(fx.draining[name]) > 0 }

func (*reporterFixture) RecentCalls(string, time.Time) health.RecentCalls {
	return health.RecentCalls{}
}

// startReporter starts a Reporter and consumes its initial full report. It must be called in a synctest
// bubble.
func startReporter(t *testing.T) *reporterFixture {
	fx := &reporterFixture{
		tracker:  loadreport.NewTracker(),
		bus:      &fakeBus{},
		epoch:    7,
		draining: map[string][]*wire.DrainReport{},
	}
	r := &loadreport.Reporter{
		Tracker:     fx.tracker,
		EdgeName:    "edge-0",
		Incarnation: "i",
		Functions:   fx,
		Publish:     fx.bus.publish,
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); r.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	first := fx.bus.takeReports()
	if len(first) != 1 || !first[0].Full || first[0].Parts != 1 || first[0].Epoch != 7 || first[0].Sequence != 1 {
		t.Fatalf("first report %v", first)
	}
	return fx
}

func TestReports(t *testing.T) {
	t.Parallel()
	t.Run("becoming active or idle is reported immediately, other changes later", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			fx := startReporter(t)
			f, r := fx.tracker.Function("fib"), &loadreport.Replica{}
			a, _ := f.BeginCall(r, loadreport.Sync)
			got := fx.bus.takeReports()
			if len(got) != 1 || got[0].Full || got[0].Functions[0].InFlight != 1 || got[0].Functions[0].HasBeenActive {
				t.Fatalf("after the first call: %v", got)
			}
			time.Sleep(100 * time.Millisecond)
			b, openCalls := f.BeginCall(r, loadreport.Sync)
			if openCalls != 2 {
				t.Errorf("open calls after the second BeginCall() = %d, want 2", openCalls)
			}
			if got := fx.bus.takeReports(); len(got) != 0 {
				t.Fatalf("the second call triggered a report: %v", got)
			}
			b.MarkStreaming()
			a.End()
			a.End()
			time.Sleep(time.Second)
			got = fx.bus.takeReports()
			if len(got) != 1 || got[0].Functions[0].InFlight != 1 || got[0].Functions[0].Streams != 1 {
				t.Fatalf("periodic report: %v", got)
			}
			b.End()
			time.Sleep(20 * time.Millisecond)
			got = fx.bus.takeReports()
			if len(got) != 1 || got[0].Functions[0].InFlight != 0 || !got[0].Functions[0].HasBeenActive ||
				got[0].Functions[0].AgeMs > 20 {
				t.Fatalf("after the last end: %v", got)
			}
			if fx.tracker.ActiveCount() != 0 || r.OpenCalls() != 0 {
				t.Error("something is left open")
			}
		})
	})
	t.Run("an idle edge sends a full report every five seconds", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			fx := startReporter(t)
			fx.tracker.Function("never")
			c, _ := fx.tracker.Function("fib").BeginCall(&loadreport.Replica{}, loadreport.Delivery)
			c.End()
			time.Sleep(1500 * time.Millisecond)
			fx.bus.takeReports()
			time.Sleep(time.Second)
			if got := fx.bus.takeReports(); len(got) != 1 || got[0].Full || len(got[0].Functions) != 1 {
				t.Fatalf("the change was not repeated: %v", got)
			}
			time.Sleep(2 * time.Second)
			if got := fx.bus.takeReports(); len(got) != 0 {
				t.Fatalf("report without a change: %v", got)
			}
			time.Sleep(time.Second)
			got := fx.bus.takeReports()
			if len(got) != 1 || !got[0].Full || len(got[0].Functions) != 1 || got[0].Functions[0].AgeMs < 4900 {
				t.Fatalf("the full report: %v", got)
			}
		})
	})
	t.Run("short calls between two reports are activity", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			fx := startReporter(t)
			f, r := fx.tracker.Function("fib"), &loadreport.Replica{}
			longCall, _ := f.BeginCall(r, loadreport.Sync)
			time.Sleep(1100 * time.Millisecond)
			fx.bus.takeReports()
			c, _ := f.BeginCall(r, loadreport.Sync)
			c.End()
			time.Sleep(time.Second)
			if got := fx.bus.takeReports(); len(got) != 1 || !got[0].Functions[0].HasBeenActive {
				t.Fatalf("a short call was not reported: %v", got)
			}
			longCall.End()
		})
	})
	t.Run("the end of a draining replica's last call is reported immediately", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			fx := startReporter(t)
			f, r, other := fx.tracker.Function("fib"), &loadreport.Replica{}, &loadreport.Replica{}
			callOnOtherReplica, _ := f.BeginCall(other, loadreport.Sync)
			c, _ := f.BeginCall(r, loadreport.Sync)
			time.Sleep(1100 * time.Millisecond)
			fx.bus.takeReports()
			r.SetDraining(true)
			fx.draining["fib"] = []*wire.DrainReport{{Replica: "a", Version: &wire.Version{Epoch: 7, Seq: 9}, Open: 1}}
			f.MarkChanged()
			if got := fx.bus.takeReports(); len(got) != 1 || got[0].Functions[0].Draining[0].Version.Seq != 9 {
				t.Fatalf("the drain is not acknowledged: %v", got)
			}
			time.Sleep(50 * time.Millisecond)
			fx.draining["fib"] = []*wire.DrainReport{{Replica: "a", Version: &wire.Version{Epoch: 7, Seq: 9}}}
			c.End()
			if got := fx.bus.takeReports(); len(got) != 1 || got[0].Functions[0].Draining[0].Open != 0 ||
				got[0].Functions[0].InFlight != 1 {
				t.Fatalf("zero open calls not reported: %v", got)
			}
			for range 8 { // repeated every second, because the scaler waits for it
				time.Sleep(time.Second)
				if got := fx.bus.takeReports(); len(got) == 0 || len(got[0].Functions) != 1 ||
					len(got[0].Functions[0].Draining) != 1 {
					t.Fatalf("drain not reported again after a second: %v", got)
				}
			}
			callOnOtherReplica.End()
		})
	})
	t.Run("a new function table epoch (a change of leading scaler) triggers a full report", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			fx := startReporter(t)
			fx.epoch = 8
			fx.tracker.RequestFullReport()
			if got := fx.bus.takeReports(); len(got) != 1 || !got[0].Full || got[0].Epoch != 8 {
				t.Fatalf("after the epoch changed: %v", got)
			}
		})
	})
	t.Run("pending requests and wakes count as activity", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			fx := startReporter(t)
			f := fx.tracker.Function("fib")
			endPending := f.BeginPending()
			if got := fx.bus.takeReports(); len(got) != 1 || got[0].Functions[0].Parked != 1 || fx.tracker.ActiveCount() != 1 {
				t.Fatalf("pending request not reported: %v", got)
			}
			endPending()
			fx.tracker.Function("woken").RecordActivity()
			time.Sleep(time.Second)
			got := fx.bus.takeReports()
			lastFunctions := got[len(got)-1].Functions
			if lastFunctions[len(lastFunctions)-1].Function != "woken" || !lastFunctions[len(lastFunctions)-1].HasBeenActive {
				t.Fatalf("wake not reported: %v", got)
			}
		})
	})
	t.Run("flapping is reported at most every ten milliseconds", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			fx := startReporter(t)
			f, r := fx.tracker.Function("fib"), &loadreport.Replica{}
			for range 1000 {
				c, _ := f.BeginCall(r, loadreport.Sync)
				time.Sleep(100 * time.Microsecond)
				c.End()
			}
			if got := fx.bus.takeReports(); len(got) > 12 {
				t.Fatalf("%d reports in 100 ms", len(got))
			}
		})
	})
	t.Run("a full report is split into parts that fit in a bus message", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			fx := startReporter(t)
			for i := range 2000 {
				fx.tracker.Function(fmt.Sprint(strings.Repeat("f", 100), i)).RecordActivity()
			}
			fx.tracker.RequestFullReport()
			got := fx.bus.takeReports()
			functionCount := 0
			for i, m := range got {
				if proto.Size(m) > wire.MaxBusMessage || int(m.Part) != i || int(m.Parts) != len(got) || m.Sequence != uint64(i+2) {
					t.Errorf("part %d of %d: %d bytes, sequence %d", m.Part, m.Parts, proto.Size(m), m.Sequence)
				}
				functionCount += len(m.Functions)
			}
			if functionCount != 2000 || len(got) < 4 {
				t.Errorf("%d functions in %d parts", functionCount, len(got))
			}
			fx.tracker.Remove("x")
		})
	})
}
