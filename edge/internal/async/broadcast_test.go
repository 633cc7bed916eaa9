package async

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Values that stand for a replica in place of its status.
const (
	refusesConnections = -1
	isDraining         = -2 // and takes no events
)

// broadcastReplicas records what the replicas of "f" have received.
type broadcastReplicas struct {
	mu       sync.Mutex
	received []http.Header
	record   *wire.FunctionRecord
}

// startReplicas gives "f" one replica for each status, with which it responds. The first one is "r".
func (e *testEdge) startReplicas(t *testing.T, statuses []int) *broadcastReplicas {
	t.Helper()
	replicas := &broadcastReplicas{}
	record := &wire.FunctionRecord{Name: "f", Version: &wire.Version{Epoch: 1, Seq: 1}}
	for i, status := range statuses {
		server := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); string(body) != "body" {
				t.Errorf("body at replica %d = %q, want %q", i, body, "body")
			}
			replicas.mu.Lock()
			defer replicas.mu.Unlock()
			replicas.received = append(replicas.received, r.Header)
			w.WriteHeader(status)
		}))
		address := netip.MustParseAddrPort(server.Listener.Addr().String())
		r := &wire.Replica{
			Name:  fmt.Sprint("r", i),
			Host:  address.Addr().String(),
			Ports: []uint32{uint32(address.Port())},
			State: wire.ReplicaState_REPLICA_STATE_READY,
		}
		switch status {
		case refusesConnections:
			server.Close()
		case isDraining:
			r.State = wire.ReplicaState_REPLICA_STATE_DRAINING
		}
		record.Replicas = append(record.Replicas, r)
	}
	record.Replicas[0].Name = "r"
	replicas.record = record
	e.replicas.Apply(record, new(function.Default()))
	<-time.After(time.Minute) // a 404 is retried in any case while a replica is new
	return replicas
}

// addReplica adds a replica with this handler to "f", and returns a function that changes its record.
func (e *testEdge) addReplica(
	t *testing.T, replicas *broadcastReplicas, r *wire.Replica, handler http.HandlerFunc,
) (change func(func(*wire.Replica))) {
	t.Helper()
	address := netip.MustParseAddrPort(startServer(t, handler).Listener.Addr().String())
	r.Name, r.Host, r.Ports = "added", address.Addr().String(), []uint32{uint32(address.Port())}
	change = func(edit func(*wire.Replica)) {
		edit(r)
		record := proto.CloneOf(replicas.record)
		record.Replicas = append(record.Replicas, proto.CloneOf(r))
		e.replicas.Apply(record, new(function.Default()))
	}
	change(func(*wire.Replica) {})
	return change
}

// takeElementIDs returns the sorted IDs of the requests since the last call, which must have this delivery mode.
func (b *broadcastReplicas) takeElementIDs(t *testing.T, mode function.DeliveryMode) (ids []string) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, header := range b.received {
		if got := header.Get("SlimFaas-Stream-Delivery-Mode"); got != string(mode) {
			t.Errorf("SlimFaas-Stream-Delivery-Mode = %q, want %q", got, mode)
		}
		if token := header.Get("SlimFaas-Producer-Token"); token != "" {
			t.Errorf("SlimFaas-Producer-Token of a stream message = %q, want none", token)
		}
		ids = append(ids, header.Get("SlimFaas-Element-Id"))
	}
	b.received = nil
	slices.Sort(ids)
	return ids
}

func newMessageGrant(t *testing.T, mode function.DeliveryMode) *wire.Grant {
	t.Helper()
	request := postRequest("/")
	request.Publisher = &wire.Publisher{DeliveryMode: string(mode)}
	grant := newGrant(t, 1, request)
	grant.Id[6] = 0x80 // the UUID version of a stream's deliveries
	return grant
}

func TestBroadcastResult(t *testing.T) {
	const all, anyOne = function.BroadcastAll, function.BroadcastAny
	for _, c := range []struct {
		mode         function.DeliveryMode
		statuses     []int
		wantRequests int
		want         string
	}{
		{function.Single, []int{200, 500}, 1, "status 200"},
		{all, []int{200, 204, 200}, 3, "status 200 without callback"},
		{all, []int{202, 202}, 2, "status 202 without callback"},
		{all, []int{200, isDraining}, 1, "status 200 without callback"},
		{all, []int{200, 500}, 2, "status 500 without callback"},
		{all, []int{200, 404}, 2, "status 404 without callback"},
		{all, []int{400, 429, 200}, 3, "status 429 without callback"},
		{all, []int{429, 500, 400}, 3, "status 500 without callback"},
		{all, []int{refusesConnections, 200}, 1, "failed: one of 2 replicas failed: connection refused"},
		{all, []int{refusesConnections, refusesConnections}, 0, "unsent: connection refused"},
		{all, []int{isDraining, isDraining}, 0, "released"},
		{anyOne, []int{404, 500, refusesConnections, 200}, 3, "status 200 without callback"},
		{anyOne, []int{404, 404}, 2, "failed: every ready replica responded with 404"},
		{anyOne, []int{404, 400}, 2, "status 400 without callback"},
		{anyOne, []int{400, 500}, 2, "status 500 without callback"},
		{anyOne, []int{isDraining}, 0, "released"},
	} {
		t.Run(fmt.Sprint(c.mode, c.statuses), func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				queue := newFakeQueue(t)
				edge := startEdge(t, queue)
				stream := queue.nextStream().sendWelcome(1)
				replicas := edge.startReplicas(t, c.statuses)
				stream.sendGrant(newMessageGrant(t, c.mode))
				result := stream.awaitResult()
				stream.sendAck(result, wire.Code_CODE_OK)
				if got := describeResult(result); got != c.want {
					t.Errorf("result = %q, want %q", got, c.want)
				}
				if got := len(replicas.takeElementIDs(t, c.mode)); got != c.wantRequests {
					t.Errorf("the replicas got %d requests, want %d", got, c.wantRequests)
				}
			})
		})
	}
}

func describeResult(r *wire.TryResult) string {
	switch {
	case r.GetOutcome() == outcomeReleased:
		return "released"
	case r.GetUnsent():
		return "unsent: " + r.GetError()
	case r.GetOutcome() == outcomeNoResponse:
		return "failed: " + r.GetError()
	case r.GetNoCallback():
		return fmt.Sprintf("status %d without callback", r.GetStatus())
	}
	return fmt.Sprint("status ", r.GetStatus())
}

func TestBroadcastGivesEachReplicaItsOwnStableID(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		stream := queue.nextStream().sendWelcome(1)
		replicas := edge.startReplicas(t, []int{200, 500, 200})
		grant := newMessageGrant(t, function.BroadcastAll)
		runAttempt := func() []string {
			grant.Fence++
			stream.sendGrant(grant)
			stream.sendAck(stream.awaitResult(), wire.Code_CODE_OK)
			return replicas.takeElementIDs(t, function.BroadcastAll)
		}
		first, second := runAttempt(), runAttempt()
		if !slices.Equal(first, second) {
			t.Errorf("IDs of the retry = %q, want %q", second, first)
		}
		ownID := callid.ID(grant.GetId()).ElementID()
		if len(slices.Compact(first)) != 3 || slices.Contains(first, ownID) {
			t.Errorf("IDs = %q, want three that differ from each other and from the call's %s", second, ownID)
		}
	})
}

func TestBroadcastReachesDrainingReplica(t *testing.T) {
	for _, c := range []struct {
		name        string
		mode        function.DeliveryMode
		readyStatus int
		status      int
		stops       bool // the replica is stopped while it has the request
		want        string
	}{
		{"all", function.BroadcastAll, 200, 200, false, "status 200 without callback"},
		{"it has the user", function.BroadcastAny, 404, 200, false, "status 200 without callback"},
		{"it fails and may return", function.BroadcastAll, 200, 500, false, "status 500 without callback"},
		{"it fails as it stops", function.BroadcastAll, 200, 500, true, "status 200 without callback"},
		{"it succeeds as it stops", function.BroadcastAny, 404, 200, true, "status 200 without callback"},
	} {
		t.Run(c.name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				queue := newFakeQueue(t)
				edge := startEdge(t, queue)
				stream := queue.nextStream().sendWelcome(1)
				arrived, release := make(chan struct{}), make(chan struct{})
				change := edge.addReplica(t, edge.startReplicas(t, []int{c.readyStatus}),
					&wire.Replica{State: wire.ReplicaState_REPLICA_STATE_DRAINING, TakesEvents: true},
					func(w http.ResponseWriter, _ *http.Request) {
						close(arrived)
						<-release
						w.WriteHeader(c.status)
					})
				stream.sendGrant(newMessageGrant(t, c.mode))
				<-arrived
				f, _ := edge.replicas.Get("f")
				if report := f.DrainingReplicas()[0]; report.GetOpen() != 1 || report.GetEvents() != 1 {
					t.Errorf("drain report = %v, want one open call that is an event", report)
				}
				change(func(r *wire.Replica) { r.TakesEvents = !c.stops })
				close(release)
				result := stream.awaitResult()
				stream.sendAck(result, wire.Code_CODE_OK)
				if got := describeResult(result); got != c.want {
					t.Errorf("result = %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestBroadcastOutlivesTheReplicaThatTheQueueChose(t *testing.T) {
	for otherStatus, want := range map[int]string{
		200:        "status 200 without callback",
		isDraining: "status 500 without callback",
	} {
		t.Run(want, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				queue := newFakeQueue(t)
				edge := startEdge(t, queue)
				stream := queue.nextStream().sendWelcome(1)
				var change func(func(*wire.Replica))
				change = edge.addReplica(t, edge.startReplicas(t, []int{otherStatus}),
					&wire.Replica{State: wire.ReplicaState_REPLICA_STATE_READY},
					func(w http.ResponseWriter, _ *http.Request) {
						change(func(r *wire.Replica) { r.State = wire.ReplicaState_REPLICA_STATE_GONE })
						w.WriteHeader(http.StatusInternalServerError)
					})
				grant := newMessageGrant(t, function.BroadcastAll)
				grant.Replica = "added"
				stream.sendGrant(grant)
				result := stream.awaitResult()
				stream.sendAck(result, wire.Code_CODE_OK)
				if got := describeResult(result); got != want {
					t.Errorf("result beside a replica with the status %d = %q, want %q", otherStatus, got, want)
				}
			})
		})
	}
}

func TestBroadcastToUnreadyReplica(t *testing.T) {
	const all = function.BroadcastAll
	for _, c := range []struct {
		name               string
		mode               function.DeliveryMode
		wasReady           bool
		orderingKey        string
		messages, attempts int
		want               int32
	}{
		{"once in three attempts", all, true, "", 1, 3, 1},
		{"at most 64 open", all, true, "", 70, 1, 64},
		{"never ready", all, false, "", 1, 1, 0},
		{"ordering key", all, true, "cart", 1, 1, 0},
		{"BroadcastAny", function.BroadcastAny, true, "", 1, 1, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				queue := newFakeQueue(t)
				edge := startEdge(t, queue)
				stream := queue.nextStream().sendWelcome(1)
				var received atomic.Int32
				release := make(chan struct{})
				edge.addReplica(t, edge.startReplicas(t, []int{200}),
					&wire.Replica{State: wire.ReplicaState_REPLICA_STATE_STARTING, WasReady: c.wasReady},
					func(w http.ResponseWriter, _ *http.Request) {
						received.Add(1)
						<-release
						w.WriteHeader(http.StatusInternalServerError)
					})
				request := postRequest("/")
				request.Publisher = &wire.Publisher{DeliveryMode: string(c.mode)}
				if c.orderingKey != "" {
					request.Headers = append(request.Headers,
						&wire.Header{Name: wire.HeaderOrderingKey, Values: []string{c.orderingKey}})
				}
				deliver := func(attempts int) {
					grant := newGrant(t, 1, request)
					for range attempts {
						grant.Fence++
						stream.sendGrant(grant)
						result := stream.awaitResult()
						stream.sendAck(result, wire.Code_CODE_OK)
						if got, want := describeResult(result), "status 200 without callback"; got != want {
							t.Errorf("result = %q, want %q", got, want)
						}
					}
					synctest.Wait()
				}
				for range c.messages {
					deliver(c.attempts)
				}
				if got := received.Load(); got != c.want {
					t.Errorf("the unready replica got %d requests, want %d", got, c.want)
				}
				close(release)
				synctest.Wait()
				deliver(1)
				if got, want := received.Load(), c.want+min(c.want, 1); got != want {
					t.Errorf("after its responses and a further message, it has got %d requests, want %d", got, want)
				}
			})
		})
	}
}
