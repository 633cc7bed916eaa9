package app

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// stopNode shuts down node and removes it from the cluster's nodes. If it is the leader, another node takes
// over.
func (c *cluster) stopNode(node *testNode) {
	c.t.Helper()
	for i, candidate := range c.nodes {
		if candidate == node {
			c.nodes[i] = nil
		}
	}
	node.shutdown(c.t)
}

// A grant assigns one attempt of an async call to an edge. After a leader change, the edge reconnects and lists the
// attempts that it is still running.
func TestNewLeaderKeepsSessionsAndReconcilesAttempts(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		// The cluster has three queue nodes, and function "f" has one ready replica, "f-0".
		c := newCluster(t, 3)
		c.putFunction("f", func(s *function.Specification) { s.NumberParallelRequest = 4 }, "f-0")
		// The arguments are the edge's name, its incarnation, and how many attempts it can run at once.
		oldLeader, edge := c.attachEdgeToLeader("edge-0", "a", 10)
		client := c.clientAs("edge", oldLeader)
		ids := [][]byte{c.submitCall(client, "f"), c.submitCall(client, "f"), c.submitCall(client, "f")}
		runningGrant, lostGrant, callbackGrant := edge.nextGrant(), edge.nextGrant(), edge.nextGrant()
		edge.respond(callbackGrant, 202)
		edge.expectAck(callbackGrant, wire.Code_CODE_OK)

		c.stopNode(oldLeader) // transfers leadership
		for {
			if msg, ok := <-edge.received; !ok {
				t.Fatal("stream ended without a NotLeader message")
			} else if msg.GetNotLeader() != nil {
				break
			}
		}
		newLeader, reconnectedEdge := c.attachEdgeToLeader("edge-0", "a", 10, &wire.Held{
			Id:    runningGrant.GetId(),
			Fence: runningGrant.GetFence(),
		})
		client = c.clientAs("edge", newLeader)
		if reconnectedEdge.welcome.GetSession() != edge.welcome.GetSession() {
			t.Fatalf("session %d, was %d", reconnectedEdge.welcome.GetSession(), edge.welcome.GetSession())
		}
		reconnectedEdge.respond(runningGrant, 200) // the edge resends its result to the new leader
		reconnectedEdge.expectAck(runningGrant, wire.Code_CODE_OK)
		c.waitForFinalState(client, runningGrant.GetId(), stateSucceeded, 1) // after one attempt
		// The edge omitted the lost attempt when it reconnected, and now omits it from a heartbeat too. The queue
		// grants the call again without counting that attempt, so its number is still 1.
		reconnectedEdge.sendRunningAttempts()
		retryGrant := reconnectedEdge.nextGrant()
		if string(retryGrant.GetId()) != string(lostGrant.GetId()) || retryGrant.GetTryNumber() != 1 {
			t.Fatalf("grant after reconnecting = %v, want attempt 1 of call %x", retryGrant, lostGrant.GetId())
		}
		reconnectedEdge.respond(lostGrant, 200) // carries the outdated fencing token
		reconnectedEdge.expectAck(lostGrant, wire.Code_CODE_STALE)
		reconnectedEdge.respond(retryGrant, 200)
		c.waitForFinalState(client, lostGrant.GetId(), stateSucceeded, 1)
		// The call that was answered with 202 finishes when the function reports success in a callback.
		if r := c.submit(client, callbackOp(callbackGrant.GetId(), "f", true))[0]; r.GetCode() != wire.Code_CODE_OK {
			t.Fatalf("callback at the new leader: %v", r)
		}
		for _, id := range ids {
			c.waitForFinalState(client, id, stateSucceeded, 1)
		}
	})
}

func TestSessionExpiresUnlessEdgeReconnectsToNewLeader(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		// Allow one retry, after 0 seconds.
		c.putFunction("f", withRetryDelays(0), "f-0")
		oldLeader, edge := c.attachEdgeToLeader("edge-0", "a", 10)
		id := c.submitCall(c.clientAs("edge", oldLeader), "f")
		edge.nextGrant()
		time.Sleep(500 * time.Millisecond) // uses up a part of the session's time
		leaderStoppedAt := time.Now()
		oldLeader.cancel()
		c.eventually("the old leader steps down", func() bool { return !oldLeader.node.IsLeader() })
		newLeader, otherEdge := c.attachEdgeToLeader("edge-1", "b", 10)
		expectElapsed(t, "the new leader", leaderStoppedAt, 0)
		grant := otherEdge.nextGrant()
		if string(grant.GetId()) != string(id) || grant.GetTryNumber() != 2 {
			t.Fatalf("grant to the other edge = %v, want attempt 2 of call %x", grant, id)
		}
		// The new leader restarts the timer in full.
		expectElapsed(t, "the end of the session", leaderStoppedAt, wire.EdgeSessionTTL)
		facts, err := c.clientAs("scaler", newLeader).Facts(t.Context(), connect.NewRequest(&wire.CoordinationRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		expiredByName := map[string]bool{}
		for _, s := range facts.Msg.GetSessions() {
			expiredByName[s.GetName()] = s.GetVanished() // the session timed out instead of being closed
		}
		if !expiredByName["edge-0"] || expiredByName["edge-1"] {
			t.Errorf("sessions = %v, want edge-0 expired and edge-1 not", facts.Msg.GetSessions())
		}
	})
}

func TestFollowerRedirectsToLeaderWithoutForwarding(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		leader := c.waitForLeader()
		leaderAPI, _ := leader.Addr()
		for _, follower := range c.nodes {
			if follower == leader {
				continue
			}
			c.eventually("follower knows the leader", func() bool { return follower.checkReady() == nil })
			client := c.clientAs("edge", follower)
			_, submitErr := client.Submit(t.Context(),
				connect.NewRequest(&wire.SubmitRequest{Ops: []*wire.Op{acceptOp(newID(), "f", "x")}}))
			_, readErr := client.GetCall(t.Context(), connect.NewRequest(&wire.GetCallRequest{Id: newID()}))
			_, demandErr := client.Demand(t.Context(), connect.NewRequest(&wire.DemandRequest{}))
			// A follower must not refuse anything itself, because the client would then take it for the leader.
			_, refusedSubmitErr := client.Submit(t.Context(),
				connect.NewRequest(&wire.SubmitRequest{Ops: []*wire.Op{acceptOp(newID(), "", "x")}}))
			followerAPI, _ := follower.Addr()
			jobClient := wireconnect.NewJobServiceClient(c.newHTTPClient(), "http://"+followerAPI.String(),
				connect.WithInterceptors(bearerToken(c.tokens["edge"])))
			_, refusedRunErr := jobClient.Change(t.Context(), connect.NewRequest(&wire.JobChangeRequest{
				Changes: []*wire.JobChange{{Change: &wire.JobChange_Submit{Submit: &wire.JobSubmit{Job: "unknown"}}}},
			}))
			for action, err := range map[string]error{
				"submit": submitErr, "read": readErr, "demand": demandErr,
				"refused submit": refusedSubmitErr, "refused job run": refusedRunErr,
			} {
				var e *connect.Error
				if !errors.As(err, &e) || e.Code() != connect.CodeUnavailable {
					t.Fatalf("%s at a follower: error = %v, want code %v", action, err, connect.CodeUnavailable)
				}
				if len(e.Details()) != 1 {
					t.Fatalf("%s at a follower: error %v has %d details, want 1", action, err, len(e.Details()))
				}
				detail, err := e.Details()[0].Value()
				hint, ok := detail.(*wire.NotLeader)
				if err != nil || !ok || hint.GetLeaderName() != leader.config.Name || hint.GetLeaderApi() != leaderAPI.String() {
					t.Errorf("%s: error detail = %v, %v, want NotLeader naming %s at %v",
						action, detail, err, leader.config.Name, leaderAPI)
				}
			}
			stream := client.Deliver(t.Context())
			if err := stream.Send(&wire.DeliverUp{
				Up: &wire.DeliverUp_Hello{Hello: &wire.Hello{Name: "edge-0", Incarnation: "a"}},
			}); err != nil {
				t.Fatal(err)
			}
			msg, err := stream.Receive()
			if err != nil || msg.GetNotLeader().GetLeaderName() != leader.config.Name {
				t.Errorf("message on a follower's stream = %v, %v, want NotLeader naming %s",
					msg, err, leader.config.Name)
			}
			_ = stream.CloseRequest()
			_ = stream.CloseResponse()
			clusterInfo, err := client.Cluster(t.Context(), connect.NewRequest(&wire.ClusterRequest{}))
			if err != nil || clusterInfo.Msg.GetLeader() != leader.config.Name || len(clusterInfo.Msg.GetMembers()) != 3 {
				t.Errorf("Cluster() = %v, %v, want 3 members led by %s", clusterInfo, err, leader.config.Name)
			}
		}
		c.eventually("an installation id on every node", func() bool {
			seen := map[string]bool{}
			for _, r := range c.nodes {
				r.node.View(func(m *fsm.Machine) { seen[m.InstallationID()] = true })
			}
			return len(seen) == 1 && !seen[""]
		})
	})
}

func TestScalerLockFailover(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("scaler", leader)
		openSession := func(name string) uint64 {
			return c.submit(client, &wire.Op{Op: &wire.Op_OpenSession{OpenSession: &wire.OpenSession{
				Name:        name,
				Incarnation: "i",
				Kind:        wire.SessionKind_SESSION_KIND_SCALER,
			}}})[0].GetIndex()
		}
		acquire := func(session uint64) *wire.OpResult {
			return c.submit(client, &wire.Op{
				Op: &wire.Op_AcquireLock{AcquireLock: &wire.AcquireLock{Lock: wire.ScalerLock, Session: session}},
			})[0]
		}
		sessionA, sessionB := openSession("scaler-0"), openSession("scaler-1")
		heartbeat := func(session uint64) *wire.HeartbeatResponse {
			resp, err := client.Heartbeat(t.Context(),
				connect.NewRequest(&wire.HeartbeatRequest{Session: session, Incarnation: "i"}))
			if err != nil {
				t.Fatal(err)
			}
			return resp.Msg
		}
		if heartbeat(sessionA).GetCode() != wire.Code_CODE_OK || heartbeat(sessionB+1000).GetCode() != wire.Code_CODE_STALE {
			t.Fatal("heartbeats")
		}
		if first := heartbeat(sessionB); first.GetLockTaken() || !first.GetNoDemand() {
			t.Errorf("without a holder and without calls, a heartbeat says %v", first)
		}
		// The index in the result is the lock's fencing token, which increases with each new holder.
		lockResult := acquire(sessionA)
		if lockResult.GetCode() != wire.Code_CODE_OK || lockResult.GetIndex() == 0 {
			t.Fatalf("result of acquiring the lock = %v, want CODE_OK and a log index", lockResult)
		}
		const attempts = 20
		before := leader.node.CommitIndex()
		for range attempts {
			if r := acquire(sessionB); r.GetCode() != wire.Code_CODE_CONFLICT {
				t.Fatalf("lock of two: %v", r)
			}
		}
		if newEntries := leader.node.CommitIndex() - before; newEntries > 1 {
			// the installation ID may be written concurrently
			t.Errorf("%d refusals have written %d entries", attempts, newEntries)
		}
		// This function has the default settings and no replicas, so its call stays queued.
		c.putFunction("sleeps", nil)
		c.submitCall(c.clientAs("edge", leader), "sleeps")
		if holder, other := heartbeat(sessionA), heartbeat(sessionB); holder.GetLockTaken() || !other.GetLockTaken() ||
			holder.GetNoDemand() {
			t.Errorf("with a call, the holder's heartbeat says %v, and the other's %v", holder, other)
		}
		if r := c.submit(client, &wire.Op{
			Op: &wire.Op_CloseSession{CloseSession: &wire.CloseSession{Session: sessionA, Incarnation: "i"}},
		})[0]; r.GetCode() != wire.Code_CODE_OK {
			t.Fatalf("result of CloseSession = %v, want CODE_OK", r)
		}
		if r := acquire(sessionB); r.GetCode() != wire.Code_CODE_OK || r.GetIndex() <= lockResult.GetIndex() {
			t.Fatalf("lock after its holder left: %v", r)
		}
		if heartbeat(sessionA).GetCode() != wire.Code_CODE_STALE {
			t.Fatal("heartbeat of a closed session was accepted")
		}
	})
}

// Demand is the number of unfinished calls per function, by which the scaler sets replica counts.
func TestDemandAndStateChangesArePublishedOnBus(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		seed, err := os.ReadFile(filepath.Join(c.secretsDir, "bus-scaler.seed"))
		if err != nil {
			t.Fatal(err)
		}
		key, err := nkeys.FromSeed(seed)
		if err != nil {
			t.Fatal(err)
		}
		public, _ := key.PublicKey()
		bus, err := nats.Connect("", nats.InProcessServer(leader.busServer), nats.Nkey(public, key.Sign),
			nats.CustomInboxPrefix("_INBOX.scaler"))
		if err != nil {
			t.Fatal(err)
		}
		defer bus.Close()
		reports := make(chan *wire.DemandReport, 256)
		stateChanges := make(chan *wire.CoordinationChanged, 16)
		_, err1 := bus.Subscribe(wire.SubjectDemand, func(m *nats.Msg) {
			var r wire.DemandReport
			if proto.Unmarshal(m.Data, &r) == nil {
				reports <- &r
			}
		})
		_, err2 := bus.Subscribe(wire.SubjectCoordinationChanged, func(m *nats.Msg) {
			var f wire.CoordinationChanged
			if proto.Unmarshal(m.Data, &f) == nil {
				stateChanges <- &f
			}
		})
		if err := errors.Join(err1, err2, bus.Flush()); err != nil {
			t.Fatal(err)
		}
		client, edge := c.clientAs("scaler", leader), c.clientAs("edge", leader)
		awaitReport := func(name string, queued uint64) {
			t.Helper()
			for timeout := time.After(testkit.Deadline); ; {
				select {
				case r := <-reports:
					for _, f := range r.GetFunctions() {
						if f.GetFunction() != name || f.GetQueued() != queued {
							t.Fatalf("report %v, want %d queued calls of %s", r, queued, name)
						}
					}
					if len(r.GetFunctions()) > 0 {
						return
					}
				case <-timeout:
					t.Fatalf("no report of %s", name)
				}
			}
		}
		// Start just after a periodic report, so that the next one cannot pass for the immediate one.
		time.Sleep(wire.ReportInterval)
		for len(reports) > 0 {
			<-reports
		}
		select {
		case <-reports:
		case <-time.After(testkit.Deadline):
			t.Fatal("no periodic report")
		}
		start := time.Now()
		c.submitCall(edge, "nobody-knows-it")
		awaitReport("nobody-knows-it", 1)
		expectElapsed(t, "the report of the first call", start, 20*time.Millisecond) // the least time between two reports

		// A count that neither reaches nor leaves zero waits for the periodic report.
		time.Sleep(100 * time.Millisecond)
		c.submitCall(edge, "nobody-knows-it")
		awaitReport("nobody-knows-it", 2)
		expectElapsed(t, "the report of the second call", start, time.Second)

		start = time.Now()
		if r := c.submit(edge, &wire.Op{
			Op: &wire.Op_SetScale{SetScale: &wire.SetScale{Function: "f", Replicas: 3, ForMs: 60_000}},
		})[0]; r.GetCode() != wire.Code_CODE_OK {
			t.Fatalf("result of SetScale = %v, want CODE_OK", r)
		}
		select {
		case <-stateChanges:
			expectElapsed(t, "the hint of the changed override", start, 0)
		case <-time.After(testkit.Deadline):
			t.Error("no hint of the changed override")
		}
		c.submit(client, &wire.Op{
			Op: &wire.Op_RecordActivity{
				RecordActivity: &wire.RecordActivity{Activities: []*wire.Activity{{Function: "f", AgeMs: 5000}}},
			},
		})
		resp, err := client.Facts(t.Context(), connect.NewRequest(&wire.CoordinationRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		m := resp.Msg
		if len(m.GetOverrides()) != 1 || m.GetOverrides()[0].GetReplicas() != 3 || len(m.GetHistory()) != 1 {
			t.Fatalf("facts = %v, want one override to 3 replicas and one history entry", m)
		}
		if age := m.GetNowUnixMs() - m.GetHistory()[0].GetAtUnixMs(); age != 5000 {
			t.Errorf("activity is %d ms old", age)
		}
		demand, err := client.Demand(t.Context(), connect.NewRequest(&wire.DemandRequest{}))
		// Full marks a complete report, as opposed to one that lists only changes.
		if err != nil || !demand.Msg.GetFull() || len(demand.Msg.GetFunctions()) != 1 {
			t.Errorf("Demand() = %v, %v, want a full report with one function", demand, err)
		}
	})
}

// The table is the function table, which lists the functions and their ready replicas.
func TestDispatchWaitsForTableAndReadyReplica(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		e := c.attachEdge(leader, "edge-0", "a", 10)
		client := c.clientAs("edge", leader)
		c.submitCall(client, "f")
		e.expectNoGrant("a grant without a table", 150*time.Millisecond)
		c.putFunction("f", nil) // no replicas
		e.expectNoGrant("a grant without a replica", 150*time.Millisecond)
		start := time.Now()
		c.putFunction("f", nil, "f-0")
		e.respond(e.nextGrant(), 200)
		expectElapsed(t, "the grant", start, 0)
	})
}

func TestNodesPullTheTableFromOneAnother(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.waitForLeader()
		spec := function.Default()
		sourceNode := c.nodes[1]
		sourceNode.functionTable.Apply(&wire.FunctionRecord{
			Name:          "f",
			Version:       &wire.Version{Epoch: 7, Seq: 1},
			Specification: function.Encode(spec),
		})
		sourceNode.functionTable.MarkSynced()
		c.eventually("the table on every node", func() bool {
			for _, r := range c.nodes {
				if _, ok := r.functionTable.Get("f"); !ok || !r.functionTable.Synced() {
					return false
				}
			}
			return true
		})
		address, _ := c.nodes[0].Addr()
		tables := wireconnect.NewTableServiceClient(c.newHTTPClient(), "http://"+address.String(),
			connect.WithInterceptors(bearerToken(c.tokens["edge"])))
		stream, err := tables.Pull(t.Context(), connect.NewRequest(&wire.PullRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = stream.Close() }()
		if !stream.Receive() || stream.Msg().GetDigest().GetSender() != "queue-0" || len(stream.Msg().GetRecords()) != 1 {
			t.Fatalf("first page = %v, %v, want one record from queue-0", stream.Msg(), stream.Err())
		}
	})
}
