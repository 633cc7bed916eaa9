package rpc

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestFinishedCallsCloseNameToOtherNamespaces(t *testing.T) {
	m := fsm.New(workerfsm.Kind)
	apply := func(c raftcmd.Command) uint64 {
		results, _, _ := m.Apply(m.AppliedIndex()+1, raftcmd.Batch{NowUnixMs: 1, Commands: []raftcmd.Command{c}})
		return results[0].IssuedID
	}
	apply(raftcmd.SetOverride{Function: "home-namespace/a", UntilUnixMs: 1 << 60})
	join, _ := proto.Marshal(&wire.WorkerCommand{Join: &wire.WorkerJoin{
		Worker:   &wire.Worker{Id: "1", Function: "worker"},
		Function: &wire.WorkerFunction{Name: "worker", Namespace: "b"},
	}})
	apply(raftcmd.KindCommand{Kind: workerfsm.Kind.Number, Body: join})
	session := apply(raftcmd.OpenSession{Name: "edge"})
	owners := map[string]string{"removed-workload": "a", "worker": "b"}
	for name, owner := range owners {
		id := raftcmd.ID{owner[0]}
		apply(raftcmd.Accept{ID: id, Function: name})
		fence := apply(raftcmd.Grant{ID: id, Session: session})
		apply(raftcmd.Finish{ID: id, Fence: fence, Outcome: raftcmd.OutcomeSucceeded})
	}
	for _, trust := range []bool{false, true} {
		functions := functiontable.New()
		functions.Apply(&wire.FunctionRecord{Name: "f", Version: &wire.Version{Epoch: 1}, TrustsOtherNamespaces: trust})
		server := &Server{config: Config{Table: functions, Names: naming.NewResolver(functions, nil)}}
		plan := workerPlan{server: server, homeNamespace: "system"}
		for name, owner := range owners {
			for _, namespace := range []string{"", "a", "b"} {
				got := plan.isClosedTo(m, &wire.WorkerFunction{Name: name, Namespace: namespace})
				if got != (namespace != owner && !trust) {
					t.Errorf("%s is closed to %q: %v; namespaces trust each other: %v", name, namespace, got, trust)
				}
			}
		}
	}
}
