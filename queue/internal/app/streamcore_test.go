package app

import (
	"errors"
	"hash/crc32"
	"slices"
	"strconv"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/streams"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func allowStreams(c *Config) {
	c.StreamBytes = 1 << 30
	c.MaxStreams = 100
	c.OrphanDeadAfter = time.Hour
}

// subscribeToOrders subscribes a function without retries to the public stream "orders".
func subscribeToOrders(maxAgeSeconds, maxLength int) func(*function.Specification) {
	return func(s *function.Specification) {
		s.Configuration.DefaultAsync.TimeoutRetries = nil
		s.SubscribeStreams = []function.StreamSubscription{{Name: "orders", MaxAgeSeconds: maxAgeSeconds, MaxLength: maxLength}}
	}
}

func newOrder(t *testing.T, body string) streams.Publication {
	t.Helper()
	payload, err := proto.Marshal(&wire.StoredRequest{Method: "POST", Path: "/new", Body: []byte(body)})
	if err != nil {
		t.Fatal(err)
	}
	return streams.Publication{ID: raftcmd.ID(newID()), Stream: "orders", Payload: payload, BodySize: uint64(len(body))}
}

// appendToStream publishes at the leader and returns the message's ID. Like an edge, it repeats the publication
// while the queue is unavailable.
func (c *cluster) appendToStream(p streams.Publication) (messageID string) {
	c.t.Helper()
	c.eventually("the message is stored", func() bool {
		leader := c.waitForLeader()
		command, err := leader.streams.PreparePublish(c.t.Context(), p)
		if refusal, ok := errors.AsType[*streams.Error](err); ok && refusal.Reason != streams.Unavailable {
			c.t.Fatal(err)
		}
		if err != nil {
			return false
		}
		results, _, err := leader.node.Propose(c.t.Context(), []raftcmd.Command{command})
		if err != nil {
			return false
		}
		generation, number, err := streams.PublishResult(results[0])
		if err != nil {
			c.t.Fatal(err)
		}
		messageID = generation.MessageID(number)
		return true
	})
	return messageID
}

// awaitOrders waits until the stream "orders" exists and satisfies a condition.
func (c *cluster) awaitOrders(description string, condition func(stream.Info, []stream.Subscription) bool) stream.Info {
	c.t.Helper()
	var info stream.Info
	c.eventually(description, func() (ok bool) {
		c.waitForLeader().node.View(func(m *fsm.Machine) {
			if namesakes := fsm.StateOf[*stream.State](m).Namesakes("orders"); len(namesakes) == 1 {
				info = namesakes[0].Info()
				ok = condition(info, namesakes[0].Subscriptions())
			}
		})
		return ok
	})
	return info
}

func (c *cluster) awaitSubscribers(functions ...string) stream.Info {
	c.t.Helper()
	return c.awaitOrders("the subscribers are as expected", func(_ stream.Info, subs []stream.Subscription) bool {
		return slices.EqualFunc(subs, functions, func(s stream.Subscription, name string) bool { return s.Function == name })
	})
}

// expectMessage returns the edge's next grant, which must deliver this message of "orders".
func (e *fakeEdge) expectMessage(t *testing.T, messageID, body string) *wire.Grant {
	t.Helper()
	grant, request := e.nextGrant(), &wire.StoredRequest{}
	err := proto.Unmarshal(grant.GetPayload(), request)
	want := &wire.StoredRequest{
		Method: "POST",
		Path:   "/new",
		Body:   []byte(body),
		Headers: []*wire.Header{
			{Name: "SlimFaas-Stream-Name", Values: []string{"orders"}},
			{Name: "SlimFaas-Stream-Message-Id", Values: []string{messageID}},
		},
		Publisher: &wire.Publisher{SubscribedByAnnotation: true},
	}
	if err != nil || !proto.Equal(request, want) || !callid.ID(grant.GetId()).IsStreamDelivery() {
		t.Fatalf("call %x delivers %v (%v), want %v", grant.GetId(), request, err, want)
	}
	return grant
}

func TestStreamBacklogSurvivesLeaderChange(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, allowStreams)
		c.putFunction("billing", subscribeToOrders(3600, 1000))
		c.awaitSubscribers("billing")
		const count = stream.MaxQueuedDeliveries + 10
		var ids []string
		var last streams.Publication
		for i := range count {
			last = newOrder(t, strconv.Itoa(i))
			ids = append(ids, c.appendToStream(last))
		}
		oldLeader := c.waitForLeader()
		demand, err := oldLeader.dispatcher.Demand()
		if err != nil || len(demand.GetFunctions()) != 1 ||
			demand.GetFunctions()[0].GetQueued() != count {
			t.Fatalf("the sleeping subscriber has the demand %v (%v)", demand, err)
		}
		c.stopNode(oldLeader)
		if repeated := c.appendToStream(last); repeated != ids[count-1] {
			t.Errorf("a repeated publication became message %s, want %s", repeated, ids[count-1])
		}
		_, edge := c.attachEdgeToLeader("edge-0", "a", 1)
		c.putFunction("billing", subscribeToOrders(3600, 1000), "billing-0")
		for i, id := range ids {
			edge.respond(edge.expectMessage(t, id, strconv.Itoa(i)), 200)
		}
		c.awaitOrders("everything is acknowledged", func(info stream.Info, subs []stream.Subscription) bool {
			return info.Count == count && subs[0].AcknowledgedThrough == count && subs[0].Lag == 0 && subs[0].LastStatus == 200
		})
	})
}

func TestRepeatedFormIsOneMessageAlsoAcrossUpgrade(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowStreams)
		c.putFunction("billing", subscribeToOrders(3600, 1000))
		c.awaitSubscribers("billing")
		publish := func(key, formKey string) string {
			p := newOrder(t, "form")
			p.Key, p.FormKey = []byte(key), []byte(formKey)
			return c.appendToStream(p)
		}
		if want, got := publish("bytes 1", ""), publish("bytes 1", "form 1"); got != want {
			t.Errorf("the same bytes after the upgrade became message %s, want %s", got, want)
		}
		if want, got := publish("bytes 2", "form 2"), publish("bytes 3", "form 2"); got != want {
			t.Errorf("a form with another boundary became message %s, want %s", got, want)
		}
	})
}

func TestBulkCancelKeepsMessagesPublishedAfterCount(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowStreams)
		c.putFunction("billing", subscribeToOrders(3600, 1000))
		c.awaitSubscribers("billing")
		const count, later = stream.MaxQueuedDeliveries + 10, 5
		for range count {
			c.appendToStream(newOrder(t, "counted"))
		}
		counted := c.countCalls("billing", "Queued", count)
		for range later {
			c.appendToStream(newOrder(t, "later"))
		}
		c.cancelCalls("billing", counted, count)
		c.awaitOrders("the later messages are left", func(_ stream.Info, subs []stream.Subscription) bool {
			return subs[0].Lag == later
		})
	})
}

// The counted messages become calls while the operator decides, and one stream's newer messages stand before the
// other's counted ones.
func TestBulkCancelTouchesWhatItCounted(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowStreams)
		c.putFunction("billing", func(s *function.Specification) {
			subscribeToOrders(3600, 1000)(s)
			refunds := s.SubscribeStreams[0]
			refunds.Name = "refunds"
			s.SubscribeStreams = append(s.SubscribeStreams, refunds)
		})
		c.awaitSubscribers("billing")
		publishToBoth := func(n int) {
			for range n {
				c.appendToStream(newOrder(t, "order"))
				refund := newOrder(t, "refund")
				refund.Stream = "refunds"
				c.appendToStream(refund)
			}
		}
		const count, later, cancelledSingly = stream.MaxQueuedDeliveries + 10, 5, 3
		publishToBoth(count)
		counted := c.countCalls("billing", "Queued", 2*count)
		c.countCalls("billing", "Retrying", 0)
		publishToBoth(later)
		for _, call := range c.listCalls("billing", "")[:cancelledSingly] {
			id, _ := callid.ParseElementID(call.ID)
			c.submit(c.clientAs("edge", c.waitForLeader()), &wire.Op{Op: &wire.Op_Cancel{Cancel: &wire.Cancel{Id: id[:]}}})
		}
		c.cancelCalls("billing", counted, 2*count-cancelledSingly)
		c.countCalls("billing", "Queued", 2*later)
	})
}

func TestStreamDeadLetterOutlivesItsMessage(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowStreams)
		c.putFunction("billing", subscribeToOrders(3600, 1), "billing-0")
		leader, edge := c.attachEdgeToLeader("edge-0", "a", 1)
		client := c.clientAs("edge", leader)
		failedID := c.appendToStream(newOrder(t, "fails"))
		failed := edge.expectMessage(t, failedID, "fails")
		edge.respond(failed, 500)
		c.awaitOrders("the failure holds the position", func(_ stream.Info, subs []stream.Subscription) bool {
			return subs[0].Failed == 1 && subs[0].AcknowledgedThrough == 0 && subs[0].Lag == 1 && subs[0].Runnable == 0
		})

		// The next message displaces the first, and is acknowledged by a callback.
		next := edge.expectMessage(t, c.appendToStream(newOrder(t, "calls back")), "calls back")
		edge.respond(next, 202)
		edge.expectAck(next, wire.Code_CODE_OK)
		if r := c.submit(client, callbackOp(next.GetId(), "billing", true))[0]; r.GetCode() != wire.Code_CODE_OK {
			t.Fatalf("result of the callback = %v, want CODE_OK", r)
		}
		before := c.awaitOrders("the position has moved on", func(_ stream.Info, subs []stream.Subscription) bool {
			return subs[0].AcknowledgedThrough == 2 && subs[0].Lag == 0 && subs[0].RetentionGapCount == 0
		})

		if dead := c.getCall(client, failed.GetId(), 0); dead.GetStream() != "orders" ||
			dead.GetStreamMessageId() != failedID {
			t.Errorf("the dead letter is %v", dead)
		}
		redrive := raftcmd.Redrive{DeadLetterSelector: raftcmd.DeadLetterSelector{Function: "billing", ID: raftcmd.ID(failed.GetId())}}
		_, _, err := leader.node.Propose(t.Context(), []raftcmd.Command{redrive})
		if err != nil {
			t.Fatal(err)
		}
		retried := edge.expectMessage(t, failedID, "fails")
		if string(retried.GetId()) != string(failed.GetId()) {
			t.Errorf("the retry has the ID %x, want %x", retried.GetId(), failed.GetId())
		}
		edge.respond(retried, 200)
		c.awaitOrders("the payload is freed", func(info stream.Info, _ []stream.Subscription) bool {
			return info.Bytes < before.Bytes
		})
	})
}

// putInNamespace adds a function of a namespace other than that of SlimFaas to the table of a single node. It has one
// ready replica, and subscribes to "orders" as private if subscribes is set.
func (c *cluster) putInNamespace(name, namespace string, subscribes bool) {
	spec := function.Default()
	if subscribes {
		subscribeToOrders(3600, 10)(&spec)
		spec.SubscribeStreams[0].Visibility = function.Private
	}
	c.functionTableVersion++
	functionTable := c.waitForLeader().functionTable
	functionTable.Apply(&wire.FunctionRecord{
		Name:            name,
		Namespace:       namespace,
		OwnNamespace:    "slimfaas",
		Specification:   function.Encode(spec),
		Version:         &wire.Version{Epoch: 1, Seq: c.functionTableVersion},
		DesiredReplicas: 1,
		ListsStreams:    true,
		Replicas: []*wire.Replica{{
			Name: namespace + "-0", Host: "127.0.0.1", Ports: []uint32{1}, State: wire.ReplicaState_REPLICA_STATE_READY,
		}},
	})
	functionTable.MarkSynced()
}

func TestPrivateStreamReachesOnlyItsNamespace(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowStreams)
		leader, edge := c.attachEdgeToLeader("edge-0", "a", 1)
		client := c.clientAs("edge", leader)
		c.putInNamespace("billing", "team-a", true)
		generation := c.awaitSubscribers("billing").Generation
		c.putInNamespace("intruder", "team-b", true)
		c.eventually("the other namespace is refused", func() bool { return len(leader.streams.Refusals("orders")) == 1 })
		if leader.streams.Subscribe(t.Context(), "orders", generation, "intruder") == nil ||
			leader.streams.Replay(t.Context(), "orders", generation, "intruder", streams.Position{}) == nil {
			t.Error("an operator can pass a private stream to another namespace")
		}
		order := newOrder(t, "secret")
		order.Access = stream.Access{Internal: true, Namespace: "team-a"}
		messageID := c.appendToStream(order)
		grant := edge.expectMessage(t, messageID, "secret")
		if grant.GetFunction() != "billing" {
			t.Fatalf("%s got the message", grant.GetFunction())
		}
		edge.respond(grant, 400)
		edge.expectAck(grant, wire.Code_CODE_OK)

		// Workers of another namespace can register a name that has only dead letters.
		id := raftcmd.ID(grant.GetId())
		redrive := func() {
			results, _, err := leader.node.Propose(t.Context(), []raftcmd.Command{
				raftcmd.Redrive{DeadLetterSelector: raftcmd.DeadLetterSelector{Function: "billing", ID: id}},
			})
			if err != nil || results[0].Count != 1 {
				t.Fatalf("Propose(Redrive) = %+v, %v, want a count of 1", results, err)
			}
		}
		c.putInNamespace("billing", "team-b", false)
		c.awaitSubscribers()
		for range 2 { // the second time, the stream no longer exists
			redrive()
			c.eventually("the message is withheld", func() bool {
				call := c.getCall(client, id[:], 0)
				return call.GetState() == wire.CallState_CALL_STATE_DEAD && call.GetLastStatus() == 403
			})
			_ = leader.streams.Delete(t.Context(), "orders", generation)
		}

		c.putInNamespace("billing", "team-a", false)
		redrive()
		if grant = edge.nextGrant(); grant.GetReplica() != "team-a-0" {
			t.Errorf("the message went to %s", grant.GetReplica())
		}
	})
}

func TestStreamMessageWithUploadedBodyIsSharedAndReplayed(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowStreams)
		c.putFunction("audit", subscribeToOrders(3600, 10), "audit-0")
		c.putFunction("billing", subscribeToOrders(3600, 10), "billing-0")
		leader, edge := c.attachEdgeToLeader("edge-0", "a", 1)
		client, p, body := c.clientAs("edge", leader), newOrder(t, ""), []byte("a body in parts")
		putPart := putPartOp(p.ID[:], edge.welcome.GetSession(), 0, body)
		if r := c.submit(client, putPart)[0]; r.GetCode() != wire.Code_CODE_OK {
			t.Fatalf("result of uploading a part = %v, want CODE_OK", r)
		}
		p.Upload = raftcmd.Body{Parts: 1, Size: uint64(len(body)), Checksum: crc32.ChecksumIEEE(body)}
		id := c.appendToStream(p)
		receive := func() string {
			grant := edge.expectMessage(t, id, "")
			parts, err := client.ReadPayload(t.Context(),
				connect.NewRequest(&wire.ReadPayloadRequest{Id: grant.GetId(), Fence: grant.GetFence()}))
			if err != nil || !parts.Receive() || string(parts.Msg().GetData()) != string(body) ||
				grant.GetBodySum() != p.Upload.Checksum {
				t.Fatalf("reading the body for %s failed: %v", grant.GetFunction(), err)
			}
			_ = parts.Close()
			edge.respond(grant, 200)
			edge.expectAck(grant, wire.Code_CODE_OK)
			return grant.GetFunction()
		}
		if first, second := receive(), receive(); first == second {
			t.Fatalf("%s got the message twice", first)
		}
		info := c.awaitSubscribers("audit", "billing")
		err := leader.streams.Replay(t.Context(), "orders", info.Generation, "audit", streams.Position{})
		if err != nil {
			t.Fatal(err)
		}
		if name := receive(); name != "audit" {
			t.Errorf("the replay went to %s", name)
		}
	})
}

func TestStreamMessagesExpireWithoutFurtherWrites(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowStreams)
		c.putFunction("billing", subscribeToOrders(1, 10))
		c.appendToStream(newOrder(t, "never delivered"))
		start := time.Now()
		c.awaitOrders("the message has expired", func(info stream.Info, subs []stream.Subscription) bool {
			return info.Bytes == 0 && info.Expired == 1 && subs[0].RetentionGapCount == 1 && subs[0].AcknowledgedThrough == 1
		})
		expectElapsed(t, "the expiry", start, time.Second)
		if !c.waitForLeader().dispatcher.IsIdle() {
			t.Error("the expired message still wakes its subscriber")
		}
	})
}

func TestStreamSubscriptionsFollowTheTable(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowStreams, func(c *Config) { c.OrphanDeadAfter = 200 * time.Millisecond })
		c.putFunction("audit", subscribeToOrders(7200, 10))
		c.putFunction("billing", subscribeToOrders(3600, 20))
		c.appendToStream(newOrder(t, "for both")) // waits for the subscriptions
		first := c.awaitOrders("both have the message", func(info stream.Info, subs []stream.Subscription) bool {
			return len(subs) == 2 && subs[0].Lag == 1 && subs[1].Lag == 1 && info.MaxAge == 2*time.Hour && info.MaxLength == 20
		})

		leader := c.waitForLeader()
		err := leader.streams.Delete(t.Context(), "orders", first.Generation)
		if err != nil {
			t.Fatal(err)
		}
		c.appendToStream(newOrder(t, "for both again"))
		c.awaitOrders("the annotations bring the stream back", func(info stream.Info, subs []stream.Subscription) bool {
			return info.Generation != first.Generation && len(subs) == 2 && subs[0].Lag == 1 && subs[1].Lag == 1
		})

		c.putFunction("audit", nil)
		if info := c.awaitSubscribers("billing"); info.MaxAge != time.Hour {
			t.Errorf("the retention is %s after the subscriber with the larger one has left", info.MaxAge)
		}
		c.functionTableVersion++
		leader.functionTable.Apply(&wire.FunctionRecord{
			Name:    "billing",
			Deleted: true,
			Version: &wire.Version{Epoch: 1, Seq: c.functionTableVersion},
		})
		time.Sleep(time.Hour) // the stream's maximum age
		c.awaitSubscribers()
		c.eventually("the calls of the ended subscriptions are cancelled", leader.dispatcher.IsIdle)
	})
}
