package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestNewLeaderKeepsPortOwners(t *testing.T) {
	t.Parallel()
	runWithFixture(t, nil, func(fx *fixture) {
		annotations := map[string]string{
			"SlimFaas/Listen": "2222:22/tcp", "SlimFaas/TcpAllowFrom": "10.0.0.0/8", "SlimFaas/TcpWakeOnData": "true",
			"SlimFaas/TcpProxyProtocol": "2222",
		}
		fx.orchestrator.AddFunction("git", annotations)
		fx.orchestrator.EditWorkload("git", func(o *orchestrator.Workload) { o.CreatedAt = time.Now() })
		_ = fx.runAsLeader(1, func() { synctest.Sleep(time.Second) })

		fx.orchestrator.AddFunction("older", annotations)
		fx.orchestrator.EditWorkload("older", func(o *orchestrator.Workload) { o.CreatedAt = time.Now().Add(-time.Hour) })
		fx.mu.Lock()
		fx.peerDigests = []*wire.TableDigest{{Version: fx.records[len(fx.records)-1].GetVersion()}}
		fx.mu.Unlock()
		fx.resetScaler()
		_ = fx.runAsLeader(2, func() { synctest.Sleep(time.Second) })

		want := &wire.PortGrant{
			Port:          2222,
			ReplicaPort:   22,
			Tcp:           true,
			AllowFrom:     []string{"10.0.0.0/8"},
			WakeOnData:    true,
			ProxyProtocol: true,
		}
		owner, older := fx.lastRecord("git"), fx.lastRecord("older")
		if len(owner.GetPorts()) != 1 || !proto.Equal(owner.GetPorts()[0], want) {
			t.Errorf("the owner has %v, want %v", owner.GetPorts(), want)
		}
		if spec, _ := function.Decode(owner.GetSpecification()); spec.DefaultVisibility != function.Private {
			t.Error("a function with only TCP ports is published as public")
		}
		if len(older.GetPorts()) > 0 || !older.GetAssignsPorts() || len(older.GetProblems()) > 0 ||
			!strings.Contains(strings.Join(older.GetWarnings(), ""), "it belongs to git") {
			t.Errorf("the other function's record is %v", older)
		}
	})
}

func TestExplainShowsPortsOnEachEdge(t *testing.T) {
	t.Parallel()
	runWithFixture(t, nil, func(fx *fixture) {
		fx.orchestrator.AddFunction("db", map[string]string{"SlimFaas/Listen": "5432/tcp"})
		var sequence uint64
		report := func(edge string, full bool, listeners *wire.Listeners, functions ...*wire.FunctionLoad) {
			sequence++
			fx.loads.Apply(time.Now(), &wire.LoadReport{
				Edge:      edge,
				Sequence:  sequence,
				Full:      full,
				Parts:     1,
				Listeners: listeners,
				Functions: functions,
			})
		}
		_ = fx.runAsLeader(1, func() {
			report("open", true, &wire.Listeners{
				Open:    []uint32{5432},
				Dropped: []*wire.PortError{{Port: 5432, Reason: "it did not start", AgeMs: 60_000}},
			})
			// A partial report without listeners changes none.
			report("open", false, nil, &wire.FunctionLoad{Function: "db", InFlight: 3, Streams: 3, Connections: 3})
			report("taken", true, &wire.Listeners{Failed: []*wire.PortError{{Port: 5432, Reason: "it is in use"}}})
			report("starting", true, nil)
			synctest.Sleep(3 * time.Second)

			const failure = `SlimFaas/Listen: the port "5432/tcp" is not opened: it is in use (on taken)`
			e := fx.explain("db")
			if len(e.Ports) != 1 || !slices.Equal(e.Ports[0].OpenOn, []string{"open"}) ||
				!slices.Equal(e.Ports[0].ClosedOn, []string{"starting", "taken"}) || e.Inputs.Connections != 3 {
				t.Errorf("ports %+v, %d connections", e.Ports, e.Inputs.Connections)
			}
			if !strings.Contains(e.Reason, "an open TCP connection") {
				t.Errorf("the reason is %q", e.Reason)
			}
			for _, want := range []string{
				failure, "is not open on starting; wait", "open closed a connection to 5432/tcp 1m3s ago: it did not start",
			} {
				if !strings.Contains(strings.Join(e.Warnings, "\n"), want) {
					t.Errorf("the warnings %q lack %q", e.Warnings, want)
				}
			}
			if got := fx.lastRecord("db").GetWarnings(); !slices.Equal(got, []string{failure}) {
				t.Errorf("the record's warnings are %q", got)
			}

			report("taken", false, &wire.Listeners{Open: []uint32{5432}})
			report("open", true, nil) // a full report without listeners means that it has none
			synctest.Sleep(3 * time.Second)
			if got := fx.explain("db").Ports[0].OpenOn; !slices.Equal(got, []string{"taken"}) ||
				len(fx.lastRecord("db").GetWarnings()) > 0 {
				t.Errorf("open on %q, warnings %q", got, fx.lastRecord("db").GetWarnings())
			}
		})
	})
}
