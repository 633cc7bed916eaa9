package async

import (
	"io"
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// grantOnAccept makes the fake queue pass each submitted call to accepts, and respond with the grant that grantFor
// returns. An edge offers to make that attempt by setting RunSession.
func grantOnAccept(queue *fakeQueue, accepts chan<- *wire.Accept, grantFor func(*wire.Accept) *wire.Grant) {
	queue.submit = func(op *wire.Op) (*wire.OpResult, error) {
		r := &wire.OpResult{Code: wire.Code_CODE_OK, Index: 7}
		if a := op.GetAccept(); a != nil {
			accepts <- a
			r.Run = grantFor(a)
		}
		return r, nil
	}
}

func firstAttemptGrant(a *wire.Accept) *wire.Grant {
	return &wire.Grant{
		Id:         a.GetId(),
		Function:   a.GetFunction(),
		Fence:      7,
		Replica:    "r",
		DeadlineMs: 10_000,
		TryNumber:  1,
		MaxTries:   3,
	}
}

func TestFirstAttemptIsMadeFromMemory(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		accepts := make(chan *wire.Accept, 1)
		grantOnAccept(queue, accepts, firstAttemptGrant)
		edge := startEdge(t, queue)
		calls := make(chan string, 1)
		edge.startReplica(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			calls <- r.Method + r.RequestURI + string(body) + r.Header.Get("SlimFaas-Element-Id") +
				r.Header.Get("SlimFaas-Try-Number")
		})
		stream := queue.nextStream().sendWelcome(5)
		stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetListed() })
		// One body that fits into a single message, and one that must be split into frames.
		for _, bodySize := range []int{4, wire.MaxFrame + 10} {
			request := postRequest("/x")
			request.Body = make([]byte, bodySize)
			call, err := Enqueuer{Queue: queue.newClient(), Deliverer: edge.Deliverer}.Enqueue(t.Context(), "f", request,
				storedrequest.CallOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if a := mustReceive(t, "accept", accepts); a.GetRunSession() != 5 {
				t.Errorf("asked for session %d", a.GetRunSession())
			}
			if got, want := mustReceive(t, "call", calls), "POST/x"+string(request.GetBody())+call.ID+"0"; got != want {
				t.Errorf("the function got %d bytes, want %d", len(got), len(want))
			}
			r := stream.awaitResult()
			parsed, _ := callid.Parse(call.ID)
			checkResult(t, r, &wire.Grant{Id: parsed[:], Fence: 7}, outcomeResponded, 200, "")
			stream.sendAck(r, wire.Code_CODE_OK)
		}
		stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 0 })
		if len(edge.expectedFirstAttempts) != 0 {
			t.Errorf("%d calls are still expected", len(edge.expectedFirstAttempts))
		}
	})
}

func TestExpectedCallIsListedAsHeld(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		stream := queue.nextStream().sendWelcome(5)
		stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetListed() })
		id := callid.New()
		if session := edge.ExpectFirstAttempt(id); session != 5 {
			t.Fatalf("ExpectFirstAttempt() = session %d, want 5", session)
		}
		stream.sendMessage(&wire.DeliverDown{Down: &wire.DeliverDown_ListHeld{ListHeld: &wire.ListHeld{}}})
		h := stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetListed() })
		if h.GetCount() != 0 {
			t.Errorf("Count in the heartbeat = %d, want 0", h.GetCount())
		}
		if h.GetHash() != 0 {
			t.Errorf("Hash in the heartbeat = %d, want 0", h.GetHash())
		}
		if len(h.GetHeld()) != 1 {
			t.Fatalf("Held in the heartbeat = %v, want only the expected call", h.GetHeld())
		}
		held := h.GetHeld()[0]
		if string(held.GetId()) != string(id[:]) {
			t.Errorf("ID of the held call = %x, want %x", held.GetId(), id[:])
		}
		if held.GetFence() != 0 {
			t.Errorf("fence of the held call = %d, want 0", held.GetFence())
		}
		stream.closeStream()
		reconnected := queue.nextStream()
		if list := reconnected.hello.GetHeld(); len(list) != 1 || list[0].GetFence() != 0 {
			t.Errorf("the hello lists %v", list)
		}
		reconnected.sendWelcome(6) // a new session: the grants of the old one were reassigned
		reconnected.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetListed() })
		edge.StartOrCancelFirstAttempt(id, 5, &wire.Grant{Id: id[:], Function: "f", Fence: 9, Replica: "r"})
		reconnected.sendMessage(&wire.DeliverDown{Down: &wire.DeliverDown_ListHeld{ListHeld: &wire.ListHeld{}}})
		if h := reconnected.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetListed() }); len(h.GetHeld()) != 0 {
			t.Errorf("an attempt of the lost session is still held: %v", h)
		}
	})
}

func TestFirstAttemptIsRequestedOnlyWhenPossible(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		accepts := make(chan *wire.Accept, 1)
		grantOnAccept(queue, accepts, func(a *wire.Accept) *wire.Grant {
			if a.GetRunSession() != 0 {
				return firstAttemptGrant(a)
			}
			return nil
		})
		edge := startEdge(t, queue, func(o *Options) { o.MaxAttempts = 1 })
		acceptAndGetOfferedSession := func(o storedrequest.CallOptions) uint64 {
			t.Helper()
			if _, err := (Enqueuer{Queue: queue.newClient(), Deliverer: edge.Deliverer}).Enqueue(t.Context(), "f",
				postRequest("/"),
				o); err != nil {
				t.Fatal(err)
			}
			return mustReceive(t, "accept", accepts).GetRunSession()
		}
		if got := acceptAndGetOfferedSession(storedrequest.CallOptions{}); got != 0 {
			t.Errorf("without a stream: session %d", got)
		}
		stream := queue.nextStream().sendWelcome(5)
		stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetListed() })
		if got := acceptAndGetOfferedSession(storedrequest.CallOptions{Delay: 1e9}); got != 0 {
			t.Errorf("a delayed call: session %d", got)
		}
		unblock := make(chan struct{})
		defer close(unblock)
		edge.startReplica(func(http.ResponseWriter, *http.Request) { <-unblock })
		if got := acceptAndGetOfferedSession(storedrequest.CallOptions{}); got != 5 {
			t.Errorf("session %d, want 5", got)
		}
		if got := acceptAndGetOfferedSession(storedrequest.CallOptions{}); got != 0 {
			t.Errorf("edge at capacity: session %d", got)
		}
	})
}
