package events

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fakeBus is an in-memory Bus between the edges of a test. The edge that receives a large event (the origin)
// offers a subset of its calls (a share) to each other edge (a helper), and then tells the helper to begin.
type fakeBus struct {
	mu          sync.Mutex
	publishers  map[string]*Publisher // by incarnation
	inboxes     map[string]chan []byte
	beforeReply func(n int) // if set, called before the nth reply to a request is delivered, from 0
	lastInboxID int
	sentCount   atomic.Int32 // counts offers and begin messages, but not replies
}

func (b *fakeBus) Publish(subject string, m proto.Message) error {
	b.routeToEdge(subject, m, "")
	return nil
}

func (b *fakeBus) routeToEdge(subject string, m proto.Message, replySubject string) {
	b.sentCount.Add(1)
	b.mu.Lock()
	publisher := b.publishers[strings.TrimPrefix(subject, wire.SubjectEventShare+".")]
	b.mu.Unlock()
	if publisher != nil {
		publisher.HandleShare(proto.Clone(m).(*wire.EventShare), replySubject)
	}
}

func (b *fakeBus) Respond(replySubject string, m proto.Message) error {
	raw, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	b.mu.Lock()
	inbox := b.inboxes[replySubject]
	b.mu.Unlock()
	inbox <- raw
	return nil
}

func (b *fakeBus) RequestStream(subject string, m proto.Message, handle func([]byte, error)) (func(), error) {
	b.mu.Lock()
	b.lastInboxID++
	replySubject := fmt.Sprint(b.lastInboxID)
	inbox, stopped := make(chan []byte, 1000), make(chan struct{})
	b.inboxes[replySubject] = inbox
	b.mu.Unlock()
	go func() {
		for n := 0; ; n++ {
			select {
			case raw := <-inbox:
				if b.beforeReply != nil {
					b.beforeReply(n)
				}
				handle(raw, nil)
			case <-stopped:
				return
			}
		}
	}()
	b.routeToEdge(subject, m, replySubject)
	return func() { close(stopped) }, nil
}

// testCluster is a set of edges with one subscribing function, whose replicas count their calls. Every
// seventh replica fails its first call.
type testCluster struct {
	*fakeBus
	edges           []*fixture
	callsPerReplica []atomic.Int32
	responseDelay   time.Duration
}

func newTestCluster(t *testing.T, edges, replicas int) *testCluster {
	bus := &fakeBus{publishers: map[string]*Publisher{}, inboxes: map[string]chan []byte{}}
	c := &testCluster{fakeBus: bus, callsPerReplica: make([]atomic.Int32, replicas)}
	var records []*wire.Replica
	for i := range replicas {
		server := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(c.responseDelay)
			if c.callsPerReplica[i].Add(1) == 1 && i%7 == 3 {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}))
		records = append(records,
			newReplica(fmt.Sprintf("fn-f-%d", i), server.Listener.Addr(), wire.ReplicaState_REPLICA_STATE_READY))
	}
	spec := subscriberSpec(noRetries, publicEvent("e"))
	rosters := make([]*Roster, edges)
	for i := range edges {
		rosters[i] = &Roster{Edge: fmt.Sprintf("edge-%d", i), Incarnation: fmt.Sprintf("i%d", i)}
	}
	for i := range edges {
		for _, r := range rosters {
			rosters[i].HandleHello(&wire.EdgeHello{Edge: r.Edge, Incarnation: r.Incarnation})
		}
		set := replica.NewSet(loadreport.NewTracker())
		set.Apply(&wire.FunctionRecord{
			Name:            "f",
			Version:         &wire.Version{Epoch: 1, Seq: 1},
			DesiredReplicas: int32(replicas),
			Replicas:        records,
		}, &spec)
		edge := &fixture{
			t:         t,
			functions: set,
			publisher: NewPublisher(Options{
				Functions:          set,
				Transport:          newPool(t),
				MaxConcurrentCalls: 16,
				Budget:             newBudget(),
				DrainTimeout:       5 * time.Second,
				Log:                slog.New(slog.DiscardHandler),
				Bus:                bus,
				Roster:             rosters[i],
			}),
		}
		t.Cleanup(edge.publisher.Close)
		c.edges = append(c.edges, edge)
		bus.publishers[rosters[i].Incarnation] = edge.publisher
	}
	return c
}

// checkDeliveredOnce checks that results has every replica in order, and that each was called once.
func (c *testCluster) checkDeliveredOnce(t *testing.T, results []*wire.EventResult) {
	t.Helper()
	if len(results) != len(c.callsPerReplica) {
		t.Fatalf("the event has %d results, want one for each of %d replicas", len(results), len(c.callsPerReplica))
	}
	for i, r := range results {
		want := uint32(200)
		if i%7 == 3 {
			want = 503
		}
		if name := fmt.Sprintf("fn-f-%d", i); r.Replica != name {
			t.Errorf("Replica of result %d = %q, want %q", i, r.Replica, name)
		}
		if r.Tries != 1 {
			t.Errorf("Tries of result %d = %d, want 1", i, r.Tries)
		}
		if r.Status != want {
			t.Errorf("Status of result %d = %d, want %d", i, r.Status, want)
		}
		if wantErr := want != 200; (r.Error != "") != wantErr {
			t.Errorf("Error of result %d = %q, want an error: %t", i, r.Error, wantErr)
		}
		if n := c.callsPerReplica[i].Load(); n != 1 {
			t.Errorf("replica %d was called %d times", i, n)
		}
	}
}

// publishShared publishes an event in a new cluster.
func publishShared(t *testing.T, edges, replicas int, beforeReply func(int)) (*testCluster, []*wire.EventResult) {
	c := newTestCluster(t, edges, replicas)
	c.beforeReply = beforeReply
	report := c.edges[0].startPublishing("e", false)
	return c, <-report
}

func TestLargeEventIsShared(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c, results := publishShared(t, 3, 100, nil)
		c.checkDeliveredOnce(t, results)
		if completed, declined, timedOut := c.edges[0].publisher.DelegationCounts(); completed != 2 || declined != 0 ||
			timedOut != 0 {
			t.Errorf("shares: %d completed, %d declined, %d timed out", completed, declined, timedOut)
		}
		if n := c.sentCount.Load(); n != 4 { // two offers and two begin messages
			t.Errorf("messages between the edges = %d, want 4", n)
		}
	})
}

func TestSharesGoToEdgesWithFewerEvents(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		replicas      int
		eventsByEdge  []int // in the previous second; the first edge then gets another event
		wantCompleted uint64
	}{
		"all edges are idle":         {100, []int{0, 0, 0, 0}, 3},
		"one edge gets all events":   {100, []int{4, 0, 0, 0}, 3},
		"one edge gets most events":  {100, []int{4, 2, 1, 0}, 3},
		"two edges get all events":   {100, []int{4, 3, 0, 0}, 2},
		"all edges are equally busy": {100, []int{2, 2, 2, 2}, 0},
		"busy edges, large shares":   {2 * minCallsForBusyHelper, []int{1, 1}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				cluster := newTestCluster(t, len(c.eventsByEdge), c.replicas)
				origin := cluster.edges[0].publisher
				for i, events := range c.eventsByEdge {
					for range events {
						report := cluster.edges[i].startPublishing("e", false)
						<-report
					}
				}
				for _, edge := range cluster.edges {
					origin.opts.Roster.HandleHello(edge.publisher.opts.Roster.takeHello())
				}
				for i := range cluster.callsPerReplica {
					cluster.callsPerReplica[i].Store(0)
				}
				completedBefore, _, _ := origin.DelegationCounts()
				report := cluster.edges[0].startPublishing("e", false)
				cluster.checkDeliveredOnce(t, <-report)
				if completed, _, _ := origin.DelegationCounts(); completed-completedBefore != c.wantCompleted {
					t.Errorf("%d shares went to helpers, want %d", completed-completedBefore, c.wantCompleted)
				}
			})
		})
	}
}

func TestBusyHelpersDoNotSlowDownSlowSubscribers(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 4, 64) // each edge makes 16 calls at a time
		c.responseDelay = 500 * time.Millisecond
		for _, incarnation := range []string{"i1", "i2", "i3"} {
			c.edges[0].publisher.opts.Roster.HandleHello(&wire.EdgeHello{Incarnation: incarnation, EventCalls: 1000})
		}
		start := time.Now()
		report := c.edges[0].startPublishing("e", false)
		c.checkDeliveredOnce(t, <-report)
		if elapsed := time.Since(start); elapsed >= 2*c.responseDelay || c.sentCount.Load() != 0 {
			t.Errorf("the event took %v and %d messages", elapsed, c.sentCount.Load())
		}
	})
}

func TestHelperReportsResultsTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		results := make(chan *wire.EventResult, 10)
		check := func(arriving, limit, wantResults int, wantWait time.Duration) {
			t.Helper()
			for range arriving {
				results <- &wire.EventResult{}
			}
			start := time.Now()
			if batch := collectResults(results, limit); len(batch) != wantResults || time.Since(start) != wantWait {
				t.Errorf("%d results after %v, want %d after %v", len(batch), time.Since(start), wantResults, wantWait)
			}
		}
		check(3, 3, 3, 0)
		check(2, 3, 2, resultLinger)
		check(0, 1, 0, helperReportInterval)
	})
}

func TestSmallEventIsNotShared(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 31)
		report := c.edges[0].startPublishing("e", false)
		c.checkDeliveredOnce(t, <-report)
		if n := c.sentCount.Load(); n != 0 {
			t.Errorf("messages between the edges = %d, want 0", n)
		}
	})
}

func TestOriginDeliversWhenHelperCannot(t *testing.T) {
	t.Parallel()
	for name, breakHelper := range map[string]func(c *testCluster){
		"helper is shutting down": func(c *testCluster) { c.edges[1].publisher.Close() },
		"helper is unreachable":   func(c *testCluster) { delete(c.fakeBus.publishers, "i1") },
		"acknowledges too late": func(c *testCluster) {
			c.beforeReply = func(int) { time.Sleep(wire.EventAckTimeout + 100*time.Millisecond) }
		},
		"helper is at capacity": func(c *testCluster) { c.edges[1].publisher.runningShares = maxRunningShares },
		"function unknown":      func(c *testCluster) { *c.edges[1].functions = *replica.NewSet(loadreport.NewTracker()) },
		"sees no replicas": func(c *testCluster) {
			spec := subscriberSpec(noRetries, publicEvent("e"))
			c.edges[1].functions.Apply(&wire.FunctionRecord{Name: "f", Version: &wire.Version{Epoch: 1, Seq: 2}}, &spec)
		},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				c := newTestCluster(t, 2, 40)
				breakHelper(c)
				report := c.edges[0].startPublishing("e", false)
				c.checkDeliveredOnce(t, <-report)
			})
		})
	}
}

// A helper that dies midway has made an unknown part of its calls, so those may be made twice.
func TestOnlyUnreportedCallsOfFailedHelperAreRepeated(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		testDone := make(chan struct{})
		defer close(testDone)
		c, results := publishShared(t, 2, 2*(maxResultsPerReply+10), func(n int) {
			if n == 2 { // after the acknowledgement and one reply with results
				<-testDone
			}
		})
		repeated := 0
		for i, r := range results {
			if r.GetTries() == 0 {
				t.Errorf("replica %d was not called: %v", i, r)
			}
			n := c.callsPerReplica[i].Load()
			if n < 1 || n > 2 || n == 2 && i < len(results)/2 { // the origin delivers the first half itself
				t.Errorf("replica %d was called %d times", i, n)
			}
			repeated += int(n) - 1
		}
		if repeated != 10 {
			t.Errorf("%d calls were repeated, want the 10 of the second reply", repeated)
		}
		if _, _, timedOut := c.edges[0].publisher.DelegationCounts(); timedOut != 1 {
			t.Errorf("%d shares timed out, want 1", timedOut)
		}
	})
}

func TestLateOrDuplicateBeginIsIgnored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		set := replica.NewSet(loadreport.NewTracker())
		bus := &fakeBus{publishers: map[string]*Publisher{}, inboxes: map[string]chan []byte{"box": make(chan []byte, 100)}}
		p := NewPublisher(Options{
			Functions:          set,
			MaxConcurrentCalls: 1,
			DrainTimeout:       time.Second,
			Log:                slog.New(slog.DiscardHandler),
			Bus:                bus,
			Roster:             &Roster{},
		})
		defer p.Close()
		offer := &wire.EventShare{Id: []byte("1"), Targets: []*wire.EventTarget{{Function: "f", Replicas: []string{"a"}}}}
		beginMessage := &wire.EventShare{Id: []byte("1"), Begin: true}
		checkReplies := func(want int) {
			t.Helper()
			synctest.Wait()
			if got := len(bus.inboxes["box"]); got != want {
				t.Errorf("%d replies, want %d", got, want)
			}
		}
		p.HandleShare(offer, "box")
		time.Sleep(offerTTL + time.Millisecond)
		p.HandleShare(beginMessage, "")
		checkReplies(1)
		p.HandleShare(offer, "box")
		p.HandleShare(beginMessage, "")
		checkReplies(3) // a second acknowledgement and a result
		p.HandleShare(beginMessage, "")
		checkReplies(3)
		for range maxPendingOffers + 1 {
			offer.Id = append(offer.Id, 'x')
			p.HandleShare(proto.Clone(offer).(*wire.EventShare), "box")
		}
		checkReplies(3 + maxPendingOffers + 1)
		if len(p.offers) != maxPendingOffers {
			t.Errorf("%d offers are kept", len(p.offers))
		}
	})
}

func TestPlanSharesCoversEachCallOnceWithinSizeLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ calls, helpers, body, header, wantShares int }{
		{31, 9, 0, 0, 0}, {32, 0, 0, 0, 0}, {32, 9, 0, 0, 2}, {100, 2, 0, 0, 2}, {1000, 2, 1 << 10, 0, 2},
		{1000, 40, 0, 0, 15},
		{100, 2, maxSharedBodyBytes + 1, 0, 0}, {100, 2, maxSharedBodyBytes, 0, 2},
		{100, 2, maxSharedBodyBytes, maxSharedRequestBytes - maxSharedBodyBytes + 1, 0},
		{4000, 2, maxSharedBodyBytes, 0, 4},
	} {
		var deliveries []*delivery
		for i := range c.calls {
			deliveries = append(deliveries, &delivery{
				functionName: fmt.Sprintf("function-%d", i/50),
				replicaName:  fmt.Sprintf("function-%d-replica-%d", i/50, i%50),
			})
		}
		helpers := make([]helper, c.helpers)
		for i := range helpers {
			helpers[i] = helper{incarnation: fmt.Sprint(i)}
		}
		request := &wire.StoredRequest{
			Body:    make([]byte, c.body),
			Headers: []*wire.Header{{Name: "X", Values: []string{strings.Repeat("x", c.header)}}},
		}
		local, shares := planShares(deliveries, helpers, "e", "edge-0", request)
		assignCount := map[*delivery]int{}
		for _, d := range local {
			assignCount[d]++
		}
		for _, s := range shares {
			if size := proto.Size(s.offer); size > maxShareBytes {
				t.Errorf("%v: a message of %d bytes", c, size)
			}
			replicas := 0
			for _, target := range s.offer.Targets {
				replicas += len(target.Replicas)
			}
			if replicas != len(s.calls) {
				t.Errorf("%v: %d replicas for %d calls", c, replicas, len(s.calls))
			}
			for _, d := range s.calls {
				assignCount[d]++
			}
		}
		if len(shares) != c.wantShares || len(assignCount) != len(deliveries) {
			t.Errorf("%v: %d shares, %d of %d calls", c, len(shares), len(assignCount), len(deliveries))
		}
		for d, n := range assignCount {
			if n != 1 {
				t.Errorf("%v: %s is in %d parts", c, d.replicaName, n)
			}
		}
	}
}

func TestRosterDropsExpiredAndLeavingPeers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &Roster{Edge: "edge-0", Incarnation: "a"}
		for _, i := range []string{"a", "b", "c", ""} {
			r.HandleHello(&wire.EdgeHello{Incarnation: i})
		}
		if n := len(r.Peers()); n != 2 {
			t.Errorf("len(Peers()) = %d, want 2: b and c", n)
		}
		time.Sleep(wire.EdgeHelloTTL)
		r.HandleHello(&wire.EdgeHello{Incarnation: "c"})
		time.Sleep(time.Second)
		if p := r.Peers(); len(p) != 1 || p[0] != "c" {
			t.Errorf("Peers() after the hello of b expired = %v, want [c]", p)
		}
		r.HandleHello(&wire.EdgeHello{Incarnation: "c", Leaving: true})
		for i := range maxPeers + 5 {
			r.HandleHello(&wire.EdgeHello{Incarnation: fmt.Sprint(i)})
		}
		if n := len(r.Peers()); n != maxPeers {
			t.Errorf("len(Peers()) = %d, want the limit, %d", n, maxPeers)
		}
	})
}
