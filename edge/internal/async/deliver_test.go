package async

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A hello opens the edge's stream to the queue's leader, which responds with a welcome. A grant assigns one
// attempt of a call to the edge. The edge holds the attempt until its result is acknowledged, and its
// heartbeats summarize the attempts that it holds; GetListed means that a heartbeat also lists them.
func TestHelloHeartbeatAndCapacity(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		stream := queue.nextStream()
		firstSession := make(chan uint64, 1)
		go func() { // Session blocks until the first welcome
			session, _ := edge.Session(t.Context())
			firstSession <- session
		}()
		hello := stream.hello
		if got, want := hello.GetName(), "edge-0"; got != want {
			t.Errorf("Name in the hello = %q, want %q", got, want)
		}
		if got, want := hello.GetIncarnation(), edge.Incarnation(); got != want {
			t.Errorf("Incarnation in the hello = %v, want %v", got, want)
		}
		if got := hello.GetCapacity().GetMaxHeld(); got != 8 {
			t.Errorf("MaxHeld in the hello = %d, want 8", got)
		}
		if got := hello.GetHeld(); len(got) != 0 {
			t.Errorf("Held in the hello = %v, want none", got)
		}
		stream.sendWelcome(41)
		stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetListed() && h.GetCount() == 0 })
		if session := <-firstSession; session != 41 {
			t.Errorf("Session() = %d, want 41", session)
		}
		unblock := make(chan struct{})
		defer close(unblock)
		edge.startReplica(func(http.ResponseWriter, *http.Request) { <-unblock })
		grant := newGrant(t, 9, postRequest("/"))
		stream.sendGrant(grant)
		hash := fnv.New64a()
		_, _ = hash.Write(binary.BigEndian.AppendUint64(bytes.Clone(grant.GetId()), 9))
		stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool {
			return h.GetCount() == 1 && h.GetHash() == hash.Sum64() && !h.GetListed()
		})
		stream.sendMessage(&wire.DeliverDown{Down: &wire.DeliverDown_ListHeld{ListHeld: &wire.ListHeld{}}})
		h := stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetListed() })
		if len(h.GetHeld()) != 1 || h.GetHeld()[0].GetFence() != 9 || !bytes.Equal(h.GetHeld()[0].GetId(), grant.GetId()) {
			t.Errorf("Held in the heartbeat = %v, want only the call %x with fence 9", h.GetHeld(), grant.GetId())
		}
		state := edge.State()
		if state.Session != 41 {
			t.Errorf("State().Session = %d, want 41", state.Session)
		}
		if state.HeldAttempts != 1 {
			t.Errorf("State().HeldAttempts = %d, want 1", state.HeldAttempts)
		}
		if want := int64(grant.GetSize()); state.PayloadBytes != want {
			t.Errorf("State().PayloadBytes = %d, want %d", state.PayloadBytes, want)
		}
		if state.QueueNode == "" {
			t.Error("State().QueueNode is empty, want the connected node")
		}
	})
}

func TestAttemptCarriesRequestAndAttemptHeaders(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		type receivedRequest struct {
			method, uri, body, host string
			header                  http.Header
		}
		calls := make(chan receivedRequest, 1)
		edge.startReplica(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			calls <- receivedRequest{r.Method, r.RequestURI, string(body), r.Host, r.Header}
			w.Header().Set("Retry-After", "3")
			w.WriteHeader(http.StatusServiceUnavailable)
		})
		stream := queue.nextStream().sendWelcome(1)
		for _, method := range []string{"PUT", "GET", "HEAD", "DELETE"} {
			for attempt := uint32(1); attempt <= 3; attempt++ {
				request := &wire.StoredRequest{
					Method: method,
					Path:   "/a%2Fb/",
					Query:  "q=%20",
					Headers: []*wire.Header{
						{Name: "Accept", Values: []string{"text/x"}}, {Name: "Slimfaas-Last-Try", Values: []string{"forged"}},
					},
				}
				if method == "PUT" {
					request.Body = []byte("body")
				}
				grant := newGrant(t, uint64(attempt), request)
				grant.TryNumber = attempt
				copy(grant.GetId(), []byte{0x01, 0x7f, 0x22, 0xe2, 0x79, 0xb0}) // the UUIDv7 timestamp of RFC 9562's example
				stream.sendGrant(grant)
				got := mustReceive(t, "the call", calls)
				if got.method != method || got.uri != "/a%2Fb/?q=%20" || got.body != string(request.GetBody()) ||
					got.header.Get("Accept") != "text/x" {
					t.Errorf("the function got %+v", got)
				}
				if h := got.header; h.Get("SlimFaas-Element-Id") != grantCallID(grant) ||
					h.Get("SlimFaas-Try-Number") != strconv.Itoa(int(attempt-1)) ||
					h.Get("Slimfaas-Last-Try") != strconv.FormatBool(attempt == 3) || len(h["Slimfaas-Last-Try"]) != 1 {
					t.Errorf("attempt %d of 3 carried %v", attempt, h)
				}
				if acceptedAt := got.header.Get("SlimFaas-Accepted-At"); acceptedAt != "1645557742000" {
					t.Errorf("attempt %d was accepted at %q", attempt, acceptedAt)
				}
				wantToken := storedrequest.NewProducerToken(callid.ID(grant.GetId()), attempt-1, grant.GetFence())
				if token := got.header.Get("SlimFaas-Producer-Token"); token != wantToken {
					t.Errorf("producer token of attempt %d = %q, want %q", attempt, token, wantToken)
				}
				r := stream.awaitResult()
				if r.GetRetryAfterMs() != 3000 {
					t.Errorf("Retry-After of 3 s became %d ms", r.GetRetryAfterMs())
				}
				r.RetryAfterMs = 0
				checkResult(t, r, grant, outcomeResponded, 503, "")
				stream.sendAck(r, wire.Code_CODE_OK)
			}
		}
		stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 0 })
	})
}

func TestResultReportsResponseStatusOrFailure(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		edge.startReplica(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			switch r.URL.Path {
			case "/cut":
				panic(http.ErrAbortHandler)
			case "/hang":
				<-r.Context().Done()
			case "/broken-body":
				w.Header().Set("Content-Length", "100")
				w.WriteHeader(http.StatusOK)
				_ = http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler)
			default:
				status, _ := strconv.Atoi(r.URL.Path[1:])
				w.Header().Set("Location", "/elsewhere")
				w.WriteHeader(status)
			}
		})
		stream := queue.nextStream().sendWelcome(1)
		for i, c := range []struct {
			path    string
			outcome wire.TryOutcome
			status  uint32
			reason  string
		}{
			{"/200", outcomeResponded, 200, ""}, {"/202", outcomeResponded, 202, ""},
			{"/302", outcomeResponded, 302, function.ExplainUnsuccessfulStatus("DefaultAsync", 302, "/elsewhere")},
			{"/404", outcomeResponded, 404, ""}, {"/500", outcomeResponded, 500, ""},
			{"/broken-body", outcomeNoResponse, 0, wire.ReasonConnectionClosed},
			{"/cut", outcomeNoResponse, 0, "the function closed the connection without a response"},
			{"/hang", outcomeNoResponse, 0, "no response within 300ms (DefaultAsync.HttpTimeout of SlimFaas/Configuration)"},
		} {
			grant := newGrant(t, uint64(i+1), postRequest(c.path))
			if c.path == "/hang" {
				grant.DeadlineMs = 300
			}
			stream.sendGrant(grant)
			r := stream.awaitResult()
			checkResult(t, r, grant, c.outcome, c.status, c.reason)
			stream.sendAck(r, wire.Code_CODE_OK)
		}
	})
}

func TestRefusedConnectionIsReportedAsUnsent(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		edge.setReplica(testkit.FreeAddresses(t, 1)[0], wire.ReplicaState_REPLICA_STATE_READY)
		stream := queue.nextStream().sendWelcome(1)
		grant := newGrant(t, 1, postRequest("/"))
		stream.sendGrant(grant)
		result := stream.awaitResult()
		if !result.GetUnsent() {
			t.Error("the attempt is not marked as unsent")
		}
		result.Unsent = false // as an older leader sees it
		checkResult(t, result, grant, outcomeNoResponse, 0, "connection refused")
	})
}

// The edge repeats a GET whose connection closes. If the refusal of that repeat made the attempt unsent, a GET that
// crashes its function would be retried for ever.
func TestGetThatCrashesReplicaWasSent(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		listeners := make(chan net.Listener, 1)
		server := startServer(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			_ = (<-listeners).Close()
			panic(http.ErrAbortHandler)
		}))
		listeners <- server.Listener
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		edge.setReplica(server.Listener.Addr().String(), wire.ReplicaState_REPLICA_STATE_READY)
		stream := queue.nextStream().sendWelcome(1)
		grant := newGrant(t, 1, &wire.StoredRequest{Method: http.MethodGet, Path: "/"})
		stream.sendGrant(grant)
		result := stream.awaitResult()
		checkResult(t, result, grant, outcomeNoResponse, 0, wire.ReasonConnectionClosed)
		if result.GetUnsent() {
			t.Error("the attempt is marked as unsent")
		}
	})
}

// A released attempt is given back to the queue without counting against the call's attempts.
func TestAttemptIsReleasedWhenBusyReplicaBecomesUnready(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel() // in real time, because only the kernel has a backlog
	queue := newFakeQueue(t)
	edge := startEdge(t, queue)
	fullBacklogListener, _ := testkit.FullListener(t)
	edge.setReplica(fullBacklogListener.Addr().String(), wire.ReplicaState_REPLICA_STATE_READY)
	stream := queue.nextStream().sendWelcome(1)
	grant := newGrant(t, 1, postRequest("/"))
	stream.sendGrant(grant)
	testkit.Eventually(t, 10*time.Second, "the attempt has its replica", func() bool {
		return edge.replicas.All()[0].Load().Counts().Deliveries == 1
	})
	edge.setReplica(fullBacklogListener.Addr().String(), wire.ReplicaState_REPLICA_STATE_STARTING)
	checkResult(t, stream.awaitResult(), grant, outcomeReleased, 0,
		"the replica was busy and became unready before it accepted the connection")
}

func TestUndeliverableGrantsAreRejected(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		edge.setReplica("127.0.0.1:9", wire.ReplicaState_REPLICA_STATE_DRAINING)
		stream := queue.nextStream().sendWelcome(1)
		const unavailable = "the replica is not ready according to this edge"

		drainingReplicaGrant := newGrant(t, 1, postRequest("/"))
		stream.sendGrant(drainingReplicaGrant)
		checkResult(t, stream.awaitResult(), drainingReplicaGrant, outcomeReleased, 0, unavailable)

		unknownReplica := newGrant(t, 2, postRequest("/"))
		unknownReplica.Replica = "nobody"
		stream.sendGrant(unknownReplica)
		checkResult(t, stream.awaitResult(), unknownReplica, outcomeReleased, 0, unavailable)

		unknownFunction := newGrant(t, 3, postRequest("/"))
		unknownFunction.Function = "nothing"
		stream.sendGrant(unknownFunction)
		checkResult(t, stream.awaitResult(), unknownFunction, outcomeReleased, 0, unavailable)

		oversizedGrant := newGrant(t, 4, postRequest("/"))
		oversizedGrant.Size = wire.MaxPayload + 1
		stream.sendGrant(oversizedGrant)
		checkResult(t, stream.awaitResult(), oversizedGrant, outcomeNoResponse, 0,
			"the stored request exceeds the edge's size limit")

		corruptGrant := newGrant(t, 5, postRequest("/"))
		corruptGrant.Payload = []byte{0xff}
		corruptGrant.Size = 1
		edge.setReplica("127.0.0.1:9", wire.ReplicaState_REPLICA_STATE_READY)
		stream.sendGrant(corruptGrant)
		checkResult(t, stream.awaitResult(), corruptGrant, outcomeNoResponse, 0, "the stored request cannot be read")
	})
}

func TestGrantWaitsForFunctionRecord(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		stream := queue.nextStream().sendWelcome(1)
		grant := newGrant(t, 1, postRequest("/"))
		stream.sendGrant(grant)
		testkit.Eventually(t, testTimeout, "the attempt waits for its function's record", func() bool {
			return edge.isAttemptWaitingFor("f")
		})
		edge.startReplica(func(http.ResponseWriter, *http.Request) {})
		checkResult(t, stream.awaitResult(), grant, outcomeResponded, 200, "")
	})
}

func (e *testEdge) isAttemptWaitingFor(function string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.functionWatchers[function]) > 0
}

func TestResultIsResentUntilAcknowledged(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		var calls atomic.Int32
		unblock := make(chan struct{})
		edge.startReplica(func(_ http.ResponseWriter, r *http.Request) {
			calls.Add(1)
			if r.URL.Path == "/slow" {
				<-unblock
			}
		})
		firstStream := queue.nextStream().sendWelcome(1)
		fastGrant, slowGrant := newGrant(t, 1, postRequest("/")), newGrant(t, 2, postRequest("/slow"))
		firstStream.sendGrant(slowGrant)
		firstStream.sendGrant(fastGrant)
		checkResult(t, firstStream.awaitResult(), fastGrant, outcomeResponded, 200, "")
		firstStream.closeStream() // before the result is acknowledged

		secondStream := queue.nextStream()
		if len(secondStream.hello.GetHeld()) != 2 ||
			secondStream.hello.GetIncarnation() != firstStream.hello.GetIncarnation() {
			t.Errorf("second hello %v", secondStream.hello)
		}
		secondStream.sendWelcome(1)
		checkResult(t, secondStream.awaitResult(), fastGrant, outcomeResponded, 200, "")
		secondStream.sendGrant(fastGrant) // duplicate grant: the result is resent, the function is not called again
		checkResult(t, secondStream.awaitResult(), fastGrant, outcomeResponded, 200, "")
		// CODE_UNKNOWN means that the queue may not have recorded the result, so it is resent.
		secondStream.sendAck(&wire.TryResult{Id: fastGrant.GetId(), Fence: 1}, wire.Code_CODE_UNKNOWN)
		checkResult(t, secondStream.awaitResult(), fastGrant, outcomeResponded, 200, "")
		secondStream.sendAck(&wire.TryResult{Id: fastGrant.GetId(), Fence: 1}, wire.Code_CODE_OK)
		secondStream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 1 })
		close(unblock) // this attempt has been running across the reconnect
		r := secondStream.awaitResult()
		checkResult(t, r, slowGrant, outcomeResponded, 200, "")
		secondStream.sendAck(r, wire.Code_CODE_STALE) // a stale result is dropped too
		secondStream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 0 })
		if calls.Load() != 2 {
			t.Errorf("the function got %d calls, want 2", calls.Load())
		}
	})
}

func TestLostSessionCancelsHeldAttempts(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		callStarted, callCanceled := make(chan struct{}, 1), make(chan struct{}, 1)
		edge.startReplica(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			callStarted <- struct{}{}
			<-r.Context().Done()
			callCanceled <- struct{}{}
		})
		stream := queue.nextStream().sendWelcome(1)
		stream.sendGrant(newGrant(t, 1, postRequest("/")))
		mustReceive(t, "the call", callStarted)
		stream.closeStream()
		stream = queue.nextStream().sendWelcome(2)
		mustReceive(t, "the end of the call", callCanceled)
		stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 0 && h.GetListed() })
		state := edge.State()
		if state.Session != 2 {
			t.Errorf("State().Session = %d, want 2", state.Session)
		}
		if state.PayloadBytes != 0 {
			t.Errorf("State().PayloadBytes = %d, want 0", state.PayloadBytes)
		}
	})
}

func TestWithdrawCancelsAttemptWithoutResult(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		callStarted, callCanceled := make(chan struct{}, 1), make(chan struct{}, 1)
		edge.startReplica(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			if r.URL.Path == "/next" {
				return
			}
			callStarted <- struct{}{}
			<-r.Context().Done()
			callCanceled <- struct{}{}
		})
		stream := queue.nextStream().sendWelcome(1)
		grant := newGrant(t, 1, postRequest("/"))
		stream.sendGrant(grant)
		mustReceive(t, "the call", callStarted)
		withdraw := func(fence uint64) {
			stream.sendMessage(&wire.DeliverDown{
				Down: &wire.DeliverDown_Withdraw{Withdraw: &wire.Withdraw{Id: grant.GetId(), Fence: fence, Reason: "callback came"}},
			})
		}
		withdraw(99) // wrong fencing token, so it is ignored
		withdraw(1)
		mustReceive(t, "the end of the call", callCanceled)
		next := newGrant(t, 2, postRequest("/next"))
		stream.sendGrant(next)
		checkResult(t, stream.awaitResult(), next, outcomeResponded, 200, "") // the withdrawn attempt sent no result
	})
}

func TestLargePayloadIsAssembledFromFrames(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		bodies := make(chan []byte, 1)
		edge.startReplica(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			bodies <- body
		})
		stream := queue.nextStream().sendWelcome(1)
		request := postRequest("/")
		request.Body = bytes.Repeat([]byte("0123456789"), 100<<10)
		template := newGrant(t, 1, request)
		payload := template.GetPayload()
		sendGrantWithFirstChunk := func(fence uint64) *wire.Grant {
			grant := proto.CloneOf(template)
			grant.Fence = fence
			grant.Payload = payload[:wire.MaxFrame]
			stream.sendGrant(grant)
			return grant
		}
		sendFrame := func(fence uint64, from, to int) {
			stream.sendMessage(&wire.DeliverDown{
				Down: &wire.DeliverDown_GrantFrame{
					GrantFrame: &wire.GrantFrame{Id: template.GetId(), Fence: fence, Offset: uint64(from), Data: payload[from:to]},
				},
			})
		}
		grant := sendGrantWithFirstChunk(1)
		for from := wire.MaxFrame; from < len(payload); from += wire.MaxFrame {
			sendFrame(1, from, min(from+wire.MaxFrame, len(payload)))
		}
		if got := mustReceive(t, "the call", bodies); !bytes.Equal(got, request.GetBody()) {
			t.Errorf("%d bytes arrived of %d", len(got), len(request.GetBody()))
		}
		r := stream.awaitResult()
		checkResult(t, r, grant, outcomeResponded, 200, "")
		stream.sendAck(r, wire.Code_CODE_OK)

		grant = sendGrantWithFirstChunk(2)
		sendFrame(2, wire.MaxFrame+1, wire.MaxFrame+10)
		checkResult(t, stream.awaitResult(), grant, outcomeReleased, 0, "the request's frames are inconsistent")

		grant = sendGrantWithFirstChunk(3)
		// Two attempts are held: fence 2, whose result is not acknowledged, and fence 3, whose payload is still
		// incomplete.
		stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 3-1 })
		stream.closeStream()
		stream = queue.nextStream().sendWelcome(1)
		for {
			if r := stream.awaitResult(); r.GetFence() == 3 {
				checkResult(t, r, grant, outcomeReleased, 0, "the queue stream was interrupted while receiving the request")
				break
			}
		}
		if got := edge.State(); got.PayloadBytes != 0 {
			t.Errorf("%d bytes still counted", got.PayloadBytes)
		}
	})
}

func TestCapacityDropsWhenPayloadMemoryIsLow(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue, func(o *Options) { o.MaxPayloadBytes = 1000 })
		unblock := make(chan struct{})
		edge.startReplica(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			<-unblock
		})
		stream := queue.nextStream().sendWelcome(1)
		request := postRequest("/")
		request.Body = make([]byte, 800)
		stream.sendGrant(newGrant(t, 1, request))
		if got := stream.awaitCapacity(); got != 1 {
			t.Errorf("capacity = %d, want 1 (the attempt already held)", got)
		}
		close(unblock)
		if got := stream.awaitCapacity(); got != 8 {
			t.Errorf("capacity %d afterwards", got)
		}
	})
}

func TestEdgeWithZeroCapacityKeepsSession(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		startEdge(t, queue, func(o *Options) { o.MaxAttempts = 0 })
		stream := queue.nextStream()
		if got := stream.hello.GetCapacity().GetMaxHeld(); got != 0 {
			t.Errorf("MaxHeld in the hello = %d, want 0", got)
		}
		stream.sendWelcome(1)
		grant := newGrant(t, 1, postRequest("/"))
		stream.sendGrant(grant)
		checkResult(t, stream.awaitResult(), grant, outcomeReleased, 0, "the edge is not accepting calls")
		stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 0 && !h.GetListed() })
	})
}

func TestEdgeReconnectsAfterNotLeader(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		startEdge(t, queue)
		stream := queue.nextStream()
		stream.sendMessage(&wire.DeliverDown{
			Down: &wire.DeliverDown_NotLeader{
				NotLeader: &wire.NotLeader{LeaderName: "queue-0", LeaderApi: queue.server.Listener.Addr().String()},
			},
		})
		stream = queue.nextStream().sendWelcome(1)
		stream.sendMessage(&wire.DeliverDown{Down: &wire.DeliverDown_NotLeader{NotLeader: &wire.NotLeader{}}})
		stream = queue.nextStream().sendWelcome(1)
		stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetListed() })
	})
}

func TestParseRetryAfter(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for value, want := range map[string]time.Duration{
		"": 0, "0": 0, "7": 7 * time.Second, " 7 ": 7 * time.Second, "-1": 0, "soon": 0, "1.5": 0, "99999999999": 0,
		"86400": time.Hour,
		now.Add(90 * time.Second).Format(http.TimeFormat): 90 * time.Second, now.Add(-time.Hour).Format(http.TimeFormat): 0,
	} {
		if got := parseRetryAfter(value, now); got != want {
			t.Errorf("%q: %v, want %v", value, got, want)
		}
	}
}

func TestGrantForAnotherWorkloadIsReleased(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		edge.startReplica(func(http.ResponseWriter, *http.Request) {})
		f, _ := edge.replicas.Get("f")
		edge.replicas.Apply(&wire.FunctionRecord{
			Name:            "f",
			Workload:        "f.y",
			Version:         &wire.Version{Epoch: 2},
			DesiredReplicas: 1,
			Replicas:        f.Record().GetReplicas(),
		}, f.Spec())
		stream := queue.nextStream().sendWelcome(1)

		otherWorkloadGrant := newGrant(t, 1, postRequest("/"))
		otherWorkloadGrant.Workload = "f.x"
		stream.sendGrant(otherWorkloadGrant)
		checkResult(t, stream.awaitResult(), otherWorkloadGrant, outcomeReleased, 0,
			"the function belongs to a different workload according to this edge")

		sameWorkloadGrant := newGrant(t, 2, postRequest("/"))
		sameWorkloadGrant.Workload = "f.y"
		stream.sendGrant(sameWorkloadGrant)
		checkResult(t, stream.awaitResult(), sameWorkloadGrant, outcomeResponded, 200, "")
	})
}
