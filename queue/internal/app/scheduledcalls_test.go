package app

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The function has a namesake in the namespace whose calls are stored under short names.
func TestScheduledCallStaysInItsNamespaceAcrossLeaders(t *testing.T) {
	testkit.SkipIfShort(t)
	testkit.Simulate(t, func(t *testing.T) {
		dueAt := time.Now().Add(time.Minute)
		notify.Sleep(t.Context(), 50*time.Second)
		k := newKubeQueue(t, 3)
		k.publishTable("x", "api.x")
		k.publishTable("x,y", "api.x", "api.y")
		spec, _ := function.Parse("api", map[string]string{
			function.AnnotationSchedules: `[{"Schedule":"* * * * *","Path":"/"}]`,
		})
		for _, node := range k.nodes {
			node.functionTable.Apply(&wire.FunctionRecord{
				Name:          "api.y",
				Workload:      "api.y",
				Namespace:     "y",
				OwnNamespace:  "own",
				Specification: function.Encode(spec),
				Version:       &wire.Version{Epoch: k.scalerEpoch, Seq: 3},
				Replicas:      []*wire.Replica{{Name: "api-0", State: wire.ReplicaState_REPLICA_STATE_READY}},
			})
		}
		k.edge.expectNoGrant("an early call", time.Until(dueAt)-time.Millisecond)
		k.stopNode(k.leader)
		k.connectEdge()
		grant := k.edge.nextGrant()
		if grant.GetWorkload() != "api.y" {
			t.Fatalf("got %v, want a call of api.y", grant)
		}
		k.edge.respond(grant, 200)
		k.edge.expectAck(grant, wire.Code_CODE_OK)
		k.edge.expectNoGrant("a second call", 3*time.Second)
	})
}
