package app

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// putRecord adds a function with one replica to the table. A workload subscribes to the stream "orders".
func (k *kubeQueue) putRecord(record *wire.FunctionRecord) {
	spec := function.Default()
	withRetryDelays()(&spec)
	if record.GetWorkload() != "" {
		subscribeToOrders(60, 10)(&spec)
	}
	k.scalerEpoch++
	record.Version = &wire.Version{Epoch: k.scalerEpoch, Seq: 1}
	record.OwnNamespace = "own"
	record.ListsStreams = true
	record.Specification = function.Encode(spec)
	record.Replicas = []*wire.Replica{{Name: "api-0", State: wire.ReplicaState_REPLICA_STATE_READY}}
	for _, node := range k.nodes {
		node.functionTable.Apply(record)
	}
}

// putWorkerName registers a name for workers. The namespace is empty for that of SlimFaas.
func (k *kubeQueue) putWorkerName(name, namespace string) {
	k.t.Helper()
	body, _ := proto.Marshal(&wire.WorkerCommand{Join: &wire.WorkerJoin{
		Worker:   &wire.Worker{Id: "1", Function: name},
		Function: &wire.WorkerFunction{Name: name, Namespace: namespace},
	}})
	join := raftcmd.KindCommand{Kind: workerfsm.Kind.Number, Body: body}
	if _, _, err := k.leader.node.Propose(k.t.Context(), []raftcmd.Command{join}); err != nil {
		k.t.Fatal(err)
	}
	k.putRecord(&wire.FunctionRecord{Name: name, Namespace: namespace, Kind: wire.KindWorker})
}

// expectTakeover waits until the workload mailer.x has a name that workers had, and gets its calls.
func (k *kubeQueue) expectTakeover(name string) {
	k.t.Helper()
	k.eventually("the name is released", func() (isReleased bool) {
		k.leader.node.View(func(m *fsm.Machine) { isReleased = !fsm.StateOf[*workerfsm.State](m).HasFunction(name) })
		return isReleased
	})
	k.awaitSubscribers(name)
	k.expectDelivery(k.submitWorkloadCall("mailer.x", "mailer.x"), "mailer.x", "mailer.x", 200)
}

func TestWorkloadWaitsForWorkerNameOfOtherNamespace(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		firstWatched, worker, namespace, shownAs string
		nodes                                    int
	}{
		"home":                   {"x", "mailer", "y", "mailer", 1},
		"no home":                {"x,y", "mailer.x", "y", "mailer@x", 1},
		"worker beside SlimFaas": {"x", "mailer", "", "mailer", 1},
		"new leader":             {"x", "mailer", "y", "mailer", 3},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				k := newKubeQueue(t, c.nodes, allowStreams)
				k.publishTable(c.firstWatched, "api.x")
				k.publishTable("x,y", "api.x")
				k.putWorkerName(c.worker, c.namespace)
				id := k.submitWorkloadCall(c.worker, "")
				k.expectDelivery(id, c.worker, "", 404)

				k.putRecord(&wire.FunctionRecord{Name: "mailer.x", Workload: "mailer.x", Namespace: "x"})
				if c.nodes > 1 {
					k.stopNode(k.leader)
					k.connectEdge()
				}
				if got := k.getCall(k.client, id, 0).GetFunction(); got != c.shownAs {
					t.Fatalf("the worker's call belongs to %s, want %s", got, c.shownAs)
				}
				op := acceptOp(newID(), "mailer.x", "payload")
				op.GetAccept().Workload = "mailer.x"
				if r := k.submit(k.client, op)[0]; !strings.Contains(r.GetDetail(), "dead letters of "+c.shownAs) {
					t.Fatalf("call of the workload: %v", r)
				}
				k.eventually("the subscription is refused", func() bool { return len(k.leader.streams.Refusals("orders")) == 1 })
				if letters := k.listDeadLetters("mailer.x", ""); len(letters) != 0 {
					t.Fatalf("dead letters of the workload = %+v, want none", letters)
				}
				k.redriveDeadLetters(c.shownAs, "", 1)
				if c.shownAs == c.worker {
					k.expectDelivery(id, c.worker, "", 404)
					k.expectDelivery(k.submitWorkloadCall(c.worker, ""), c.worker, "", 404)
				} else {
					k.edge.expectNoGrant("the worker's call", 200*time.Millisecond)
					k.expectOnlyCall(c.shownAs, id)
					k.publishTable("x,y", "api.x") // without the workload, the worker gets its call
					k.putWorkerName(c.worker, c.namespace)
					k.expectDelivery(id, c.worker, "", 404)
					k.putRecord(&wire.FunctionRecord{Name: "mailer.x", Workload: "mailer.x", Namespace: "x"})
				}

				k.expectOperatorResponse("DELETE /dead-letters/{}", c.shownAs, "", 200, `{"Purged":`)
				k.expectTakeover(c.worker)
				if c.shownAs == c.worker {
					if r := k.submit(k.client, acceptOp(newID(), c.worker, "late"))[0]; r.GetCode() == wire.Code_CODE_OK {
						t.Fatal("a late call of the worker was stored for the workload")
					}
				}
			})
		})
	}
}

func TestWorkloadTakesWorkerNameThatIsNotHeld(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		namespace      string
		hasCall, trust bool
	}{
		"same namespace": {"x", true, false},
		"nothing stored": {"y", false, false},
		"trust":          {"y", true, true},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				k := newKubeQueue(t, 1, allowStreams)
				k.publishTable("x", "api.x")
				k.publishTable("x,y", "api.x")
				k.putWorkerName("mailer", c.namespace)
				if c.hasCall {
					k.expectDelivery(k.submitWorkloadCall("mailer", ""), "mailer", "", 404)
				}
				k.putRecord(&wire.FunctionRecord{
					Name:                  "mailer.x",
					Workload:              "mailer.x",
					Namespace:             "x",
					TrustsOtherNamespaces: c.trust,
				})
				k.expectTakeover("mailer")
			})
		})
	}
}
