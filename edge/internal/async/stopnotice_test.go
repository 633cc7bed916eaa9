package async

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestAttemptThatAStopCutsNamesTheSetting(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		const notice = "SlimFaas stopped the replica for a pause; raise SCALER_DRAIN_TIMEOUT"
		listener, err := socket.Listen(t.Context(), "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		edge.setReplica(listener.Addr().String(), wire.ReplicaState_REPLICA_STATE_READY)
		stream := queue.nextStream().sendWelcome(1)
		grant := newGrant(t, 1, postRequest("/"))
		stream.sendGrant(grant)
		conn, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		_, _ = conn.Read(make([]byte, 1))
		record := proto.CloneOf(edge.replicas.All()[0].Record())
		record.Replicas[0].State = wire.ReplicaState_REPLICA_STATE_DRAINING
		record.Replicas[0].StopNotice = notice
		edge.replicas.Apply(record, &function.Specification{})
		edge.replicas.Apply(&wire.FunctionRecord{Name: "f"}, &function.Specification{}) // the notice outlasts the record
		_ = conn.Close()
		checkResult(t, stream.awaitResult(), grant, outcomeNoResponse, 0, notice)
	})
}
