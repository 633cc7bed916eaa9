package async

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestDrainFinishesAttemptsThenClosesSession(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		closedSessions := make(chan uint64, 1)
		queue.submit = func(op *wire.Op) (*wire.OpResult, error) {
			if c := op.GetCloseSession(); c != nil {
				closedSessions <- c.GetSession()
			}
			return &wire.OpResult{Code: wire.Code_CODE_OK}, nil
		}
		edge := startEdge(t, queue)
		callStarted, unblock := make(chan struct{}, 1), make(chan struct{})
		edge.startReplica(func(http.ResponseWriter, *http.Request) {
			callStarted <- struct{}{}
			<-unblock
		})
		stream := queue.nextStream().sendWelcome(77)
		grant := newGrant(t, 1, postRequest("/"))
		stream.sendGrant(grant)
		mustReceive(t, "the call", callStarted)
		edge.stop()
		if got := stream.awaitCapacity(); got != 0 {
			t.Errorf("capacity %d while draining", got)
		}
		lateGrant := newGrant(t, 2, postRequest("/"))
		stream.sendGrant(lateGrant)
		checkResult(t, stream.awaitResult(), lateGrant, outcomeReleased, 0, "the edge is not accepting calls")
		close(unblock)
		r := stream.awaitResult()
		checkResult(t, r, grant, outcomeResponded, 200, "")
		select {
		case <-closedSessions:
			t.Error("the session was closed before the result was acknowledged")
		case <-edge.stopped:
			t.Error("the edge stopped before the result was acknowledged")
		default:
		}
		stream.sendAck(r, wire.Code_CODE_OK)
		if got := mustReceive(t, "the end of the session", closedSessions); got != 77 {
			t.Errorf("session %d was closed", got)
		}
		mustReceive(t, "the end of the stream", stream.edgeClosed)
		mustReceive(t, "the end", edge.stopped)
		if len(queue.streams) != 0 {
			t.Error("another stream was opened, which reopens the session")
		}
	})
}

func TestDrainCancelsAttemptsAfterTimeout(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue, func(o *Options) {
			o.DrainTimeout = func() time.Duration { return 50 * time.Millisecond }
		})
		callStarted := make(chan struct{}, 1)
		edge.startReplica(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			callStarted <- struct{}{}
			<-r.Context().Done()
		})
		stream := queue.nextStream().sendWelcome(1)
		grant := newGrant(t, 1, postRequest("/"))
		stream.sendGrant(grant)
		mustReceive(t, "the call", callStarted)
		edge.stop()
		r := stream.awaitResult()
		checkResult(t, r, grant, outcomeNoResponse, 0, "the edge was stopped")
		stream.sendAck(r, wire.Code_CODE_OK)
		mustReceive(t, "the end", edge.stopped)
	})
}

func TestEdgeThatStopsAcceptingFinishesOnlyWhatItHolds(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		callStarted, unblock := make(chan struct{}, 1), make(chan struct{})
		edge.startReplica(func(http.ResponseWriter, *http.Request) {
			callStarted <- struct{}{}
			<-unblock
		})
		stream := queue.nextStream().sendWelcome(1)
		stream.sendGrant(newGrant(t, 1, postRequest("/")))
		mustReceive(t, "the call", callStarted)
		edge.StopAccepting()
		if got := stream.awaitCapacity(); got != 0 {
			t.Errorf("capacity = %d, want 0", got)
		}
		lateGrant := newGrant(t, 2, postRequest("/"))
		stream.sendGrant(lateGrant)
		released := stream.awaitResult()
		checkResult(t, released, lateGrant, outcomeReleased, 0, "the edge is not accepting calls")
		stream.sendAck(released, wire.Code_CODE_OK)
		close(unblock)
		result := stream.awaitResult()
		stream.sendAck(result, wire.Code_CODE_OK)
		if got, want := describeResult(result), "status 200"; !strings.HasPrefix(got, want) {
			t.Errorf("result of the held attempt = %q, want %q", got, want)
		}
	})
}
