package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const httpTimeout = 2 * time.Minute

// begin opens a response, and sends a part of its body.
func (fx *drainFixture) begin(kind replica.ConnectionKind, idleTimeout time.Duration) *replica.Connection {
	c := fx.open(kind, idleTimeout)
	c.RecordBody(httpTimeout)
	return c
}

func (fx *drainFixture) drainWith(change func(*wire.FunctionRecord, *wire.Replica)) {
	fx.seq++
	r := newReplica(1, draining)
	record := newRecord(1, fx.seq, r)
	change(record, r)
	fx.set.Apply(record, defaultSpec())
}

func TestSilentFeedIsStandingOnlyInAGroupSwitch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := newDrainFixture(t)
		watch := fx.begin(replica.GRPC, 0)
		fx.begin(replica.StreamedGet, 0)
		slowReader := fx.begin(replica.GRPC, 0)
		slowReader.SetBlocked(true)
		fx.begin(replica.StreamedResponse, 0)
		fx.begin(replica.Response, 0)
		fx.open(replica.GRPC, 0)
		fx.open(replica.StreamedGet, 0)
		synctest.Sleep(29 * time.Second)
		fx.drainWith(func(record *wire.FunctionRecord, _ *wire.Replica) { record.YieldsGroup = true })
		fx.expectReport(7, 0, 0)
		synctest.Sleep(time.Second)
		fx.expectReport(7, 2, 0)
		watch.RecordActivity()
		slowReader.SetBlocked(false)
		fx.expectReport(7, 1, 0)
		counts := fx.f.Load().Counts()
		if counts.Standing != 1 {
			t.Errorf("standing connections = %d, want 1", counts.Standing)
		}
		if counts.Silent != 1 {
			t.Errorf("silent connections = %d, want 1", counts.Silent)
		}
		synctest.Sleep(30 * time.Second)
		fx.expectReport(7, 3, 0)
		fx.apply(draining, wire.Closure_CLOSURE_ALL)
		fx.expectReport(7, 0, 0)
	})
}

func TestGRPCStreamIsIdleOnlyAfterAMessage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := newDrainFixture(t)
		watch := fx.begin(replica.GRPC, time.Minute)
		unary := fx.open(replica.GRPC, time.Minute)
		synctest.Sleep(time.Minute)
		if got := fx.f.Load().Counts().SyncCalls; got != 1 {
			t.Errorf("%d calls keep the function awake, want 1", got)
		}
		fx.apply(draining, wire.Closure_CLOSURE_ALL)
		fx.expectClosed("an idle watch", watch, true)
		fx.expectClosed("a call without a message", unary, false)
	})
}

func TestServedFeedsExpireInTheLastHold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := newDrainFixture(t)
		expectExpired := func(n uint32) {
			t.Helper()
			got := fx.f.DrainingReplicas()[0]
			want := &wire.DrainReport{
				Replica:           got.GetReplica(),
				Version:           got.GetVersion(),
				Open:              6,
				Served:            4 - n,
				Connections:       1 + n,
				ServedConnections: 1,
				Expired:           n,
			}
			if !proto.Equal(got, want) {
				t.Errorf("report %v, want %v", got, want)
			}
		}
		fx.begin(replica.GRPC, 0)
		fx.drainWith(func(_ *wire.FunctionRecord, r *wire.Replica) { r.Serves = true })
		fx.begin(replica.GRPC, 0)
		fx.begin(replica.StreamedGet, 0)
		fx.begin(replica.StreamedResponse, 0)
		late := fx.open(replica.GRPC, 0)
		socket := fx.open(replica.WebSocket, 0)
		synctest.Sleep(time.Hour)
		fx.drainWith(func(*wire.FunctionRecord, *wire.Replica) {})
		if _, ok := fx.f.TryLeaseReplica(loadreport.Sync, nil); ok {
			t.Error("TryLeaseReplica() in the last hold = true, want false")
		}
		synctest.Sleep(httpTimeout/2 - 1)
		expectExpired(0)
		synctest.Sleep(1)
		late.RecordBody(httpTimeout)
		expectExpired(2)
		synctest.Sleep(httpTimeout / 2)
		expectExpired(3)
		fx.expectClosed("a served WebSocket", socket, false)
	})
}
