package loadreport_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

type annotations = map[string]string

const idleTimeoutKey = "TimeoutSecondBeforeSetReplicasMin"

func (fx *reporterFixture) configure(t *testing.T, name string, values annotations) *loadreport.Function {
	t.Helper()
	prefixed := annotations{"SlimFaas/Function": "true"}
	for key, value := range values {
		prefixed["SlimFaas/"+key] = value
	}
	spec, problems := function.Parse(name, prefixed)
	if len(problems) > 0 {
		t.Fatalf("parsing the annotations %v: %v", values, problems)
	}
	f := fx.tracker.Function(name)
	f.Configure(&spec, false)
	time.Sleep(13 * time.Millisecond) // also keeps the calls apart from the ticks
	return f
}

// callSteadily makes 20 short calls a second, and returns the reports.
func (fx *reporterFixture) callSteadily(f *loadreport.Function, calls int) []*wire.LoadReport {
	for range calls {
		call, _ := f.BeginCall(&loadreport.Replica{}, loadreport.Sync)
		time.Sleep(time.Millisecond)
		call.End()
		time.Sleep(49 * time.Millisecond)
	}
	return fx.bus.takeReports()
}

func TestSteadyCallsAreReportedOnlyWhereDecisionsNeedThem(t *testing.T) {
	t.Parallel()
	const periodic, everyCall = 3, 123
	const followsAll = "ReplicasStartAsSoonAsOneFunctionRetrieveARequest"
	for name, c := range map[string]struct {
		own, other annotations
		reports    int
	}{
		"default":                     {nil, nil, periodic},
		"unrelated group":             {nil, annotations{"ExclusiveGroup": "gpu"}, periodic},
		"dependency":                  {annotations{"DependsOn": "other"}, nil, periodic},
		"wake group":                  {annotations{"WakeGroup": "g"}, annotations{"WakeGroup": "g"}, periodic},
		"short timeout":               {annotations{idleTimeoutKey: "3"}, nil, everyCall},
		"exclusive group":             {annotations{"ExclusiveGroup": "gpu"}, nil, everyCall},
		"dependency in group":         {annotations{"DependsOn": "other"}, annotations{"ExclusiveGroup": "gpu"}, everyCall},
		"short timeout of a follower": {nil, annotations{followsAll: "true", idleTimeoutKey: "1"}, everyCall},
		"short timeout in the wake group": {
			annotations{"WakeGroup": "g"}, annotations{"WakeGroup": "g", idleTimeoutKey: "1"}, everyCall,
		},
		"short scheduled timeout": {
			annotations{"Schedule": `{"Default":{"ScaleDownTimeout":[{"Time":"21:00","Value":1}]}}`}, nil, everyCall,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fx := startReporter(t)
				f := fx.configure(t, "f", c.own)
				fx.configure(t, "other", c.other)
				fx.callSteadily(f, 20)
				reports := fx.callSteadily(f, 60)
				if len(reports) != c.reports {
					t.Fatalf("%d reports for 60 calls, want %d", len(reports), c.reports)
				}
				if last := reports[len(reports)-1].Functions[0]; last.Calls.Begun != 80 || last.AgeMs != 23 {
					t.Errorf("last report: %v", last)
				}
			})
		})
	}
}

func TestAutoscalerGetsCurrentCounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := startReporter(t)
		f := fx.configure(t, "f", annotations{"Scale": `{"ReplicaMax":5,"Target":{"RequestsPerSecond":10}}`})
		var reported uint64
		for _, report := range fx.callSteadily(f, 100) {
			begun := report.Functions[0].Calls.Begun
			if begun-reported > 5 {
				t.Errorf("the count went from %d to %d", reported, begun)
			}
			reported = begun
		}
	})
}

func TestUrgentChangesInterruptSteadyTraffic(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		pause, callAge time.Duration
		change         func(*loadreport.Function, *loadreport.Call)
	}{
		"call near the idle timeout": {pause: 297 * time.Second},
		"end of a reported call":     {callAge: time.Second, change: func(_ *loadreport.Function, c *loadreport.Call) { c.End() }},
		"pending request":            {change: func(f *loadreport.Function, _ *loadreport.Call) { f.BeginPending() }},
		"WebSocket": {change: func(_ *loadreport.Function, c *loadreport.Call) {
			c.MarkStreaming()
			c.MarkStanding(false)
		}},
		"drain": {change: func(f *loadreport.Function, _ *loadreport.Call) {
			f.Configure(&function.Specification{TimeoutSecondBeforeSetReplicasMin: 300}, true)
		}},
		"shortened timeout": {change: func(f *loadreport.Function, _ *loadreport.Call) {
			f.Configure(&function.Specification{TimeoutSecondBeforeSetReplicasMin: 1}, false)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fx := startReporter(t)
				f := fx.configure(t, "f", annotations{idleTimeoutKey: "300"})
				fx.callSteadily(f, 20)
				time.Sleep(c.pause)
				fx.bus.takeReports()
				call, _ := f.BeginCall(&loadreport.Replica{}, loadreport.Sync)
				if c.change != nil {
					time.Sleep(c.callAge)
					fx.bus.takeReports()
					c.change(f, &call)
				}
				got := fx.bus.takeReports()
				if len(got) != 1 || int64(got[0].Functions[0].InFlight) != f.Counts().SyncCalls {
					t.Errorf("got %v, want one immediate report of %+v", got, f.Counts())
				}
			})
		})
	}
}

// A drain ends when no call is open, so the scaler must hear of each one.
func TestCallsToDrainingFunctionAreNeverSteady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := startReporter(t)
		f := fx.configure(t, "f", annotations{idleTimeoutKey: "300"})
		f.Configure(&function.Specification{TimeoutSecondBeforeSetReplicasMin: 300}, true)
		fx.callSteadily(f, 20)
		call, _ := f.BeginCall(&loadreport.Replica{}, loadreport.Sync)
		defer call.End()
		if got := fx.bus.takeReports(); len(got) != 1 || got[0].Functions[0].InFlight != 1 {
			t.Errorf("got %v, want one immediate report of the call", got)
		}
	})
}
