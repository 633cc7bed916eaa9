package async

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"
	"io"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestHelloHeartbeatAndCapacity(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q)
	s := q.nextStream()
	first := make(chan uint64, 1)
	go func() { // Session blocks until the first welcome
		session, _ := e.Session(t.Context())
		first <- session
	}()
	if h := s.hello; h.GetName() != "edge-0" || h.GetIncarnation() != e.Incarnation() ||
		h.GetCapacity().GetMaxHeld() != 8 || len(h.GetHeld()) != 0 {
		t.Errorf("hello %v", h)
	}
	s.sendWelcome(41)
	s.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetListed() && h.GetCount() == 0 })
	if session := <-first; session != 41 {
		t.Errorf("Session() = %d, want 41", session)
	}
	block := make(chan struct{})
	defer close(block)
	e.startReplica(func(http.ResponseWriter, *http.Request) { <-block })
	g := newGrant(t, 9, postRequest("/"))
	s.sendGrant(g)
	hash := fnv.New64a()
	_, _ = hash.Write(binary.BigEndian.AppendUint64(bytes.Clone(g.GetId()), 9))
	s.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool {
		return h.GetCount() == 1 && h.GetHash() == hash.Sum64() && !h.GetListed()
	})
	s.sendMessage(&wire.DeliverDown{Down: &wire.DeliverDown_ListHeld{ListHeld: &wire.ListHeld{}}})
	h := s.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetListed() })
	if len(h.GetHeld()) != 1 || h.GetHeld()[0].GetFence() != 9 || !bytes.Equal(h.GetHeld()[0].GetId(), g.GetId()) {
		t.Errorf("list %v", h)
	}
	if got := e.State(); got.Session != 41 || got.Held != 1 || got.Bytes != int64(g.GetSize()) || got.Node == "" {
		t.Errorf("state %+v", got)
	}
}

func TestAttemptCarriesRequestAndAttemptHeaders(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q)
	type seen struct {
		method, uri, body, host string
		header                  http.Header
	}
	calls := make(chan seen, 1)
	e.startReplica(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		calls <- seen{r.Method, r.RequestURI, string(body), r.Host, r.Header}
		w.Header().Set("Retry-After", "3")
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	s := q.nextStream().sendWelcome(1)
	for _, method := range []string{"PUT", "GET", "HEAD", "DELETE"} {
		for attempt := uint32(1); attempt <= 3; attempt++ {
			request := &wire.StoredRequest{
				Method: method, Path: "/a%2Fb/", Query: "q=%20", Headers: []*wire.Header{
					{Name: "Accept", Values: []string{"text/x"}}, {Name: "Slimfaas-Last-Try", Values: []string{"forged"}},
				},
			}
			if method == "PUT" {
				request.Body = []byte("body")
			}
			g := newGrant(t, uint64(attempt), request)
			g.TryNumber = attempt
			copy(g.GetId(), []byte{0x01, 0x7f, 0x22, 0xe2, 0x79, 0xb0}) // the time of RFC 9562's example
			s.sendGrant(g)
			got := mustReceive(t, "the call", calls)
			if got.method != method || got.uri != "/a%2Fb/?q=%20" || got.body != string(request.GetBody()) ||
				got.header.Get("Accept") != "text/x" {
				t.Errorf("the function got %+v", got)
			}
			if h := got.header; h.Get("SlimFaas-Element-Id") != grantCallID(g) ||
				h.Get("SlimFaas-Try-Number") != strconv.Itoa(int(attempt-1)) ||
				h.Get("Slimfaas-Last-Try") != strconv.FormatBool(attempt == 3) || len(h["Slimfaas-Last-Try"]) != 1 {
				t.Errorf("attempt %d of 3 carried %v", attempt, h)
			}
			if at := got.header.Get("SlimFaas-Accepted-At"); at != "1645557742000" {
				t.Errorf("attempt %d was accepted at %q", attempt, at)
			}
			r := s.awaitResult()
			if r.GetRetryAfterMs() != 3000 {
				t.Errorf("Retry-After of 3 s became %d ms", r.GetRetryAfterMs())
			}
			r.RetryAfterMs = 0
			checkResult(t, r, g, outcomeResponded, 503, "")
			s.sendAck(r, wire.Code_CODE_OK)
		}
	}
	s.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 0 })
}

func TestResultReportsResponseStatusOrFailure(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q)
	e.startReplica(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		switch r.URL.Path {
		case "/cut":
			panic(http.ErrAbortHandler)
		case "/hang":
			<-r.Context().Done()
		case "/broken-body": // the status counts even if the body is truncated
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
	s := q.nextStream().sendWelcome(1)
	for i, c := range []struct {
		path    string
		outcome wire.TryOutcome
		status  uint32
		reason  string
	}{
		{"/200", outcomeResponded, 200, ""}, {"/202", outcomeResponded, 202, ""},
		{"/302", outcomeResponded, 302, function.ExplainUnsuccessfulStatus("DefaultAsync", 302, "/elsewhere")},
		{"/404", outcomeResponded, 404, ""}, {"/500", outcomeResponded, 500, ""},
		{"/broken-body", outcomeResponded, 200, ""},
		{"/cut", outcomeNoResponse, 0, "the function closed the connection without an answer"},
		{"/hang", outcomeNoResponse, 0, "no answer within 300ms (DefaultAsync.HttpTimeout of SlimFaas/Configuration)"},
	} {
		g := newGrant(t, uint64(i+1), postRequest(c.path))
		if c.path == "/hang" {
			g.DeadlineMs = 300
		}
		s.sendGrant(g)
		r := s.awaitResult()
		checkResult(t, r, g, c.outcome, c.status, c.reason)
		s.sendAck(r, wire.Code_CODE_OK)
	}
}

func TestRefusedConnectionCountsAsAttempt(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q)
	e.setReplica(testkit.FreeAddresses(t, 1)[0], wire.ReplicaState_REPLICA_STATE_READY)
	s := q.nextStream().sendWelcome(1)
	g := newGrant(t, 1, postRequest("/"))
	s.sendGrant(g)
	checkResult(t, s.awaitResult(), g, outcomeNoResponse, 0, "connection refused")
}

func TestAttemptIsReleasedWhenBusyReplicaBecomesUnready(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q)
	full, _ := testkit.FullListener(t)
	e.setReplica(full.Addr().String(), wire.ReplicaState_REPLICA_STATE_READY)
	s := q.nextStream().sendWelcome(1)
	g := newGrant(t, 1, postRequest("/"))
	s.sendGrant(g)
	testkit.Eventually(t, 10*time.Second, "the attempt has its replica", func() bool {
		return e.set.All()[0].Load().Counts().Deliveries == 1
	})
	e.setReplica(full.Addr().String(), wire.ReplicaState_REPLICA_STATE_STARTING)
	checkResult(t, s.awaitResult(), g, outcomeReleased, 0,
		"the replica was busy, and ceased to be ready before it took the connection")
}

func TestUndeliverableGrantsAreRejected(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q)
	e.setReplica("127.0.0.1:9", wire.ReplicaState_REPLICA_STATE_DRAINING)
	s := q.nextStream().sendWelcome(1)
	const unavailable = "the replica takes no calls as this edge sees it"

	draining := newGrant(t, 1, postRequest("/"))
	s.sendGrant(draining)
	checkResult(t, s.awaitResult(), draining, outcomeReleased, 0, unavailable)

	unknownReplica := newGrant(t, 2, postRequest("/"))
	unknownReplica.Replica = "nobody"
	s.sendGrant(unknownReplica)
	checkResult(t, s.awaitResult(), unknownReplica, outcomeReleased, 0, unavailable)

	unknownFunction := newGrant(t, 3, postRequest("/"))
	unknownFunction.Function = "nothing"
	s.sendGrant(unknownFunction)
	checkResult(t, s.awaitResult(), unknownFunction, outcomeReleased, 0, unavailable)

	large := newGrant(t, 4, postRequest("/"))
	large.Size = wire.MaxPayload + 1
	s.sendGrant(large)
	checkResult(t, s.awaitResult(), large, outcomeNoResponse, 0, "the stored request is larger than an edge takes")

	garbage := newGrant(t, 5, postRequest("/"))
	garbage.Payload, garbage.Size = []byte{0xff}, 1
	e.setReplica("127.0.0.1:9", wire.ReplicaState_REPLICA_STATE_READY)
	s.sendGrant(garbage)
	checkResult(t, s.awaitResult(), garbage, outcomeNoResponse, 0, "the stored request cannot be read")
}

func TestGrantWaitsForFunctionRecord(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q)
	s := q.nextStream().sendWelcome(1)
	g := newGrant(t, 1, postRequest("/"))
	s.sendGrant(g)
	testkit.Eventually(t, testTimeout, "the attempt waits for its function's record", func() bool {
		return e.hasRecordWatcher("f")
	})
	e.startReplica(func(http.ResponseWriter, *http.Request) {})
	checkResult(t, s.awaitResult(), g, outcomeResponded, 200, "")
}

func (e *testEdge) hasRecordWatcher(function string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.recordWatchers[function]) > 0
}

func TestResultIsResentUntilAcknowledged(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q)
	var calls atomic.Int32
	block := make(chan struct{})
	e.startReplica(func(_ http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		if r.URL.Path == "/slow" {
			<-block
		}
	})
	first := q.nextStream().sendWelcome(1)
	done, slow := newGrant(t, 1, postRequest("/")), newGrant(t, 2, postRequest("/slow"))
	first.sendGrant(slow)
	first.sendGrant(done)
	checkResult(t, first.awaitResult(), done, outcomeResponded, 200, "")
	first.closeStream() // before the result is acknowledged

	second := q.nextStream()
	if len(second.hello.GetHeld()) != 2 || second.hello.GetIncarnation() != first.hello.GetIncarnation() {
		t.Errorf("second hello %v", second.hello)
	}
	second.sendWelcome(1)
	checkResult(t, second.awaitResult(), done, outcomeResponded, 200, "")
	second.sendGrant(done) // duplicate grant: the result is resent, the function is not called again
	checkResult(t, second.awaitResult(), done, outcomeResponded, 200, "")
	second.sendAck(&wire.TryResult{Id: done.GetId(), Fence: 1}, wire.Code_CODE_UNKNOWN) // not recorded, so it is resent
	checkResult(t, second.awaitResult(), done, outcomeResponded, 200, "")
	second.sendAck(&wire.TryResult{Id: done.GetId(), Fence: 1}, wire.Code_CODE_OK)
	second.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 1 })
	close(block) // this attempt has been running across the reconnect
	r := second.awaitResult()
	checkResult(t, r, slow, outcomeResponded, 200, "")
	second.sendAck(r, wire.Code_CODE_STALE) // a stale result is dropped too
	second.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 0 })
	if calls.Load() != 2 {
		t.Errorf("%d calls", calls.Load())
	}
}

func TestLostSessionCancelsHeldAttempts(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q)
	running, cancelled := make(chan struct{}, 1), make(chan struct{}, 1)
	e.startReplica(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		running <- struct{}{}
		<-r.Context().Done()
		cancelled <- struct{}{}
	})
	s := q.nextStream().sendWelcome(1)
	s.sendGrant(newGrant(t, 1, postRequest("/")))
	mustReceive(t, "the call", running)
	s.closeStream()
	s = q.nextStream().sendWelcome(2)
	mustReceive(t, "the end of the call", cancelled)
	s.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 0 && h.GetListed() })
	if got := e.State(); got.Session != 2 || got.Bytes != 0 {
		t.Errorf("state %+v", got)
	}
}

func TestWithdrawCancelsAttemptWithoutResult(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q)
	running, cancelled := make(chan struct{}, 1), make(chan struct{}, 1)
	e.startReplica(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.URL.Path == "/next" {
			return
		}
		running <- struct{}{}
		<-r.Context().Done()
		cancelled <- struct{}{}
	})
	s := q.nextStream().sendWelcome(1)
	g := newGrant(t, 1, postRequest("/"))
	s.sendGrant(g)
	mustReceive(t, "the call", running)
	withdraw := func(fence uint64) {
		s.sendMessage(&wire.DeliverDown{
			Down: &wire.DeliverDown_Withdraw{Withdraw: &wire.Withdraw{Id: g.GetId(), Fence: fence, Reason: "callback came"}},
		})
	}
	withdraw(99) // wrong fence, so it is ignored
	withdraw(1)
	mustReceive(t, "the end of the call", cancelled)
	next := newGrant(t, 2, postRequest("/next"))
	s.sendGrant(next)
	checkResult(t, s.awaitResult(), next, outcomeResponded, 200, "") // the withdrawn attempt sent no result
}

func TestLargePayloadIsAssembledFromFrames(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q)
	bodies := make(chan []byte, 1)
	e.startReplica(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- body
	})
	s := q.nextStream().sendWelcome(1)
	request := postRequest("/")
	request.Body = bytes.Repeat([]byte("0123456789"), 100<<10)
	template := newGrant(t, 1, request)
	payload := template.GetPayload()
	begin := func(fence uint64) *wire.Grant {
		g := proto.CloneOf(template)
		g.Fence, g.Payload = fence, payload[:wire.MaxFrame]
		s.sendGrant(g)
		return g
	}
	frame := func(fence uint64, from, to int) {
		s.sendMessage(&wire.DeliverDown{
			Down: &wire.DeliverDown_GrantFrame{
				GrantFrame: &wire.GrantFrame{Id: template.GetId(), Fence: fence, Offset: uint64(from), Data: payload[from:to]},
			},
		})
	}
	g := begin(1)
	for from := wire.MaxFrame; from < len(payload); from += wire.MaxFrame {
		frame(1, from, min(from+wire.MaxFrame, len(payload)))
	}
	if got := mustReceive(t, "the call", bodies); !bytes.Equal(got, request.GetBody()) {
		t.Errorf("%d bytes arrived of %d", len(got), len(request.GetBody()))
	}
	r := s.awaitResult()
	checkResult(t, r, g, outcomeResponded, 200, "")
	s.sendAck(r, wire.Code_CODE_OK)

	g = begin(2)
	frame(2, wire.MaxFrame+1, wire.MaxFrame+10)
	checkResult(t, s.awaitResult(), g, outcomeReleased, 0, "the pieces of the request do not fit together")

	g = begin(3)
	// An attempt is held while it is assembled.
	s.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 3-1 })
	s.closeStream()
	s = q.nextStream().sendWelcome(1)
	for {
		if r := s.awaitResult(); r.GetFence() == 3 {
			checkResult(t, r, g, outcomeReleased, 0, "the stream broke while the request came")
			break
		}
	}
	if got := e.State(); got.Bytes != 0 {
		t.Errorf("%d bytes still counted", got.Bytes)
	}
}

func TestCapacityDropsWhenPayloadMemoryIsLow(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q, func(o *Options) { o.MaxBytes = 1000 })
	block := make(chan struct{})
	e.startReplica(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-block
	})
	s := q.nextStream().sendWelcome(1)
	request := postRequest("/")
	request.Body = make([]byte, 800)
	s.sendGrant(newGrant(t, 1, request))
	if got := s.awaitCapacity(); got != 1 {
		t.Errorf("capacity = %d, want 1 (the attempt already held)", got)
	}
	close(block)
	if got := s.awaitCapacity(); got != 8 {
		t.Errorf("capacity %d afterwards", got)
	}
}

func TestEdgeWithZeroCapacityKeepsSession(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	startEdge(t, q, func(o *Options) { o.MaxHeld = 0 })
	s := q.nextStream()
	if s.hello.GetCapacity().GetMaxHeld() != 0 {
		t.Errorf("hello %v", s.hello)
	}
	s.sendWelcome(1)
	g := newGrant(t, 1, postRequest("/"))
	s.sendGrant(g)
	checkResult(t, s.awaitResult(), g, outcomeReleased, 0, "the edge takes no more calls")
	s.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 0 && !h.GetListed() })
}

func TestEdgeReconnectsAfterNotLeader(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	startEdge(t, q)
	s := q.nextStream()
	s.sendMessage(&wire.DeliverDown{
		Down: &wire.DeliverDown_NotLeader{
			NotLeader: &wire.NotLeader{LeaderName: "queue-0", LeaderApi: q.server.Listener.Addr().String()},
		},
	})
	s = q.nextStream().sendWelcome(1)
	s.sendMessage(&wire.DeliverDown{Down: &wire.DeliverDown_NotLeader{NotLeader: &wire.NotLeader{}}})
	s = q.nextStream().sendWelcome(1)
	s.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetListed() })
}

func TestDrainFinishesAttemptsThenClosesSession(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	closed := make(chan uint64, 1)
	q.submit = func(op *wire.Op) (*wire.OpResult, error) {
		if c := op.GetCloseSession(); c != nil {
			closed <- c.GetSession()
		}
		return &wire.OpResult{Code: wire.Code_CODE_OK}, nil
	}
	e := startEdge(t, q)
	running, block := make(chan struct{}, 1), make(chan struct{})
	e.startReplica(func(http.ResponseWriter, *http.Request) {
		running <- struct{}{}
		<-block
	})
	s := q.nextStream().sendWelcome(77)
	g := newGrant(t, 1, postRequest("/"))
	s.sendGrant(g)
	mustReceive(t, "the call", running)
	e.stop()
	if got := s.awaitCapacity(); got != 0 {
		t.Errorf("capacity %d while draining", got)
	}
	late := newGrant(t, 2, postRequest("/"))
	s.sendGrant(late)
	checkResult(t, s.awaitResult(), late, outcomeReleased, 0, "the edge takes no more calls")
	close(block)
	r := s.awaitResult()
	checkResult(t, r, g, outcomeResponded, 200, "")
	select {
	case <-closed:
		t.Error("the session was closed before the result was acknowledged")
	case <-e.done:
		t.Error("the edge stopped before the result was acknowledged")
	default:
	}
	s.sendAck(r, wire.Code_CODE_OK)
	if got := mustReceive(t, "the end of the session", closed); got != 77 {
		t.Errorf("session %d was closed", got)
	}
	mustReceive(t, "the end of the stream", s.edgeClosed)
	mustReceive(t, "the end", e.done)
	if len(q.streams) != 0 {
		t.Error("another stream was opened, which reopens the session")
	}
}

func TestDrainCancelsAttemptsAfterTimeout(t *testing.T) {
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q, func(o *Options) { o.DrainTimeout = 50 * time.Millisecond })
	running := make(chan struct{}, 1)
	e.startReplica(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		running <- struct{}{}
		<-r.Context().Done()
	})
	s := q.nextStream().sendWelcome(1)
	g := newGrant(t, 1, postRequest("/"))
	s.sendGrant(g)
	mustReceive(t, "the call", running)
	e.stop()
	r := s.awaitResult()
	checkResult(t, r, g, outcomeNoResponse, 0, "the edge was stopped")
	s.sendAck(r, wire.Code_CODE_OK)
	mustReceive(t, "the end", e.done)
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
	t.Parallel()
	q := newFakeQueue(t)
	e := startEdge(t, q)
	e.startReplica(func(http.ResponseWriter, *http.Request) {})
	f, _ := e.set.Get("f")
	e.set.Apply(&wire.FunctionRecord{
		Name: "f", Workload: "f.y", Version: &wire.Version{Epoch: 2}, Wanted: 1, Replicas: f.Record().GetReplicas(),
	}, f.Spec())
	s := q.nextStream().sendWelcome(1)

	other := newGrant(t, 1, postRequest("/"))
	other.Workload = "f.x"
	s.sendGrant(other)
	checkResult(t, s.awaitResult(), other, outcomeReleased, 0, "the function is another workload as this edge sees it")

	same := newGrant(t, 2, postRequest("/"))
	same.Workload = "f.y"
	s.sendGrant(same)
	checkResult(t, s.awaitResult(), same, outcomeResponded, 200, "")
}
