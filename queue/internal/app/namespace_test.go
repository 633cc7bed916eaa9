package app

import (
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// kubeQueue is a queue cluster with one fake edge. Its function table lists Kubernetes workloads, as published by the
// scaler. SlimFaas runs in the namespace "own". A function is named like its workload ("api") while the scaler watches
// a single namespace, and name.namespace ("api.x") otherwise.
type kubeQueue struct {
	*cluster
	leader *testNode
	client wireconnect.QueueServiceClient
	edge   *fakeEdge
	// scalerEpoch is incremented for each published table, as if a new scaler had become the leader.
	scalerEpoch  uint64
	scaledToZero bool // workloads are published without replicas
}

func newKubeQueue(t *testing.T, size int, configure ...func(*Config)) *kubeQueue {
	t.Helper()
	k := &kubeQueue{cluster: newCluster(t, size, configure...)}
	k.connectEdge()
	return k
}

func (k *kubeQueue) connectEdge() {
	// The edge has the incarnation "a", and can make 10 attempts at a time.
	k.leader, k.edge = k.attachEdgeToLeader("edge-0", "a", 10)
	k.client = k.clientAs("edge", k.leader)
}

// publishTable publishes the function table of a new scaler that watches the given comma-separated
// namespaces, or all for "*". Workloads are given as name.namespace. Unless scaledToZero is set, each has one
// replica named "api-0", since StatefulSets in different namespaces can have the same pod names.
func (k *kubeQueue) publishTable(namespaces string, workloads ...string) {
	k.t.Helper()
	k.scalerEpoch++
	watched := strings.Split(namespaces, ",")
	spec := function.Default()
	// Set an empty list of retry delays, which turns retries off.
	withRetryDelays()(&spec)
	var records []*wire.FunctionRecord
	for _, workload := range workloads {
		dot := strings.LastIndexByte(workload, '.')
		record := &wire.FunctionRecord{
			Name:          workload,
			Workload:      workload,
			Namespace:     workload[dot+1:],
			OwnNamespace:  "own",
			Kind:          "StatefulSet",
			Version:       &wire.Version{Epoch: k.scalerEpoch, Seq: uint64(len(records) + 1)},
			Specification: function.Encode(spec),
		}
		if len(watched) == 1 && namespaces != "*" {
			record.Name = workload[:dot]
		}
		if !k.scaledToZero {
			record.Replicas = []*wire.Replica{{Name: "api-0", State: wire.ReplicaState_REPLICA_STATE_READY}}
		}
		records = append(records, record)
	}
	for _, r := range k.nodes {
		if r != nil {
			r.nameResolver.SetWatchedNamespaces(watched)
			r.functionTable.ReplaceAll(records, &wire.Version{Epoch: k.scalerEpoch, Seq: uint64(len(records))})
			r.functionTable.MarkSynced()
		}
	}
	// The queue stores the calls of one namespace, the home namespace, under short names ("api" instead of
	// "api.x"). The Raft leader chooses it once, when it first sees a workload.
	k.eventually("the home namespace", k.leader.nameResolver.HasHomeNamespace)
}

// submitWorkloadCall enqueues a call as if it came from an edge that knows the workload under this function
// name.
func (k *kubeQueue) submitWorkloadCall(name, workload string) []byte {
	k.t.Helper()
	id := newID()
	op := acceptOp(id, name, "payload")
	op.GetAccept().Workload = workload
	if result := k.submit(k.client, op)[0]; result.GetCode() != wire.Code_CODE_OK {
		k.t.Fatalf("accepting a call of %s: %v", workload, result)
	}
	return id
}

// expectDelivery expects the next attempt that the edge is granted to be of this call, function and workload,
// and responds with status.
func (k *kubeQueue) expectDelivery(id []byte, name, workload string, status uint32) {
	k.t.Helper()
	grant := k.edge.nextGrant()
	if string(grant.GetId()) != string(id) || grant.GetFunction() != name || grant.GetWorkload() != workload {
		k.t.Fatalf("got grant %v, want call %x for %s, which is %s", grant, id, name, workload)
	}
	k.edge.respond(grant, status)
	k.edge.expectAck(grant, wire.Code_CODE_OK)
}

// expectFunctionsWithCalls checks which functions have calls, and which of them are in namespaces that the
// scaler does not watch. Both arguments are comma-separated lists.
func (k *kubeQueue) expectFunctionsWithCalls(functions, unwatched string) {
	k.t.Helper()
	report, err := k.client.Demand(k.t.Context(), connect.NewRequest(&wire.DemandRequest{WithHealth: true}))
	if err != nil {
		k.t.Fatal(err)
	}
	var names []string
	for _, f := range report.Msg.GetFunctions() {
		names = append(names, f.GetFunction())
	}
	slices.Sort(names)
	if strings.Join(names, ",") != functions || strings.Join(report.Msg.GetUnwatched(), ",") != unwatched {
		k.t.Fatalf("got demand %v, want %q with %q unwatched", report.Msg, functions, unwatched)
	}
}

// expectOnlyCall checks that id is the only unfinished call of the function name, and that looking the call
// up by its ID returns the same function name.
func (k *kubeQueue) expectOnlyCall(name string, id []byte) {
	k.t.Helper()
	calls := k.listCalls(name, "")
	// The 0 tells getCall not to wait for the call to finish.
	if len(calls) != 1 || calls[0].ID != formatID(id) || k.getCall(k.client, id, 0).GetFunction() != name {
		k.t.Fatalf("calls of %s: got %+v, want %s", name, calls, formatID(id))
	}
}

func TestCallsFollowTheirWorkloadWhenItIsRenamed(t *testing.T) {
	t.Parallel()
	for _, change := range []struct{ before, after, oldName, newName string }{
		{"x", "x,y", "api", "api.x"},
		{"x", "*", "api", "api.x"},
		{"x,y", "x", "api.x", "api"},
	} {
		t.Run(change.before+" to "+change.after, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				k := newKubeQueue(t, 1)
				watchNamespaces := func(namespaces string) {
					if namespaces == "x" {
						k.publishTable(namespaces, "api.x")
					} else {
						k.publishTable(namespaces, "api.x", "api.y")
					}
				}
				watchNamespaces(change.before)
				// Prepare three calls under the old name: a dead letter (404), one that awaits its callback
				// (202), and one that stays queued.
				deadID := k.submitWorkloadCall(change.oldName, "api.x")
				k.expectDelivery(deadID, change.oldName, "api.x", 404)
				callbackID := k.submitWorkloadCall(change.oldName, "") // older edges send no workload
				k.expectDelivery(callbackID, change.oldName, "api.x", 202)
				k.scaledToZero = true
				watchNamespaces(change.before)
				queuedID := k.submitWorkloadCall(change.oldName, "api.x")

				watchNamespaces(change.after)
				k.expectFunctionsWithCalls(change.newName, "")
				// With true, the callback reports success.
				if r := k.submit(k.client, callbackOp(callbackID, "api.y", true))[0]; r.GetCode() != wire.Code_CODE_NOT_FOUND {
					t.Fatalf("callback of another workload: %v", r)
				}
				k.submit(k.client, callbackOp(callbackID, change.newName, true))
				// The last argument is the expected number of attempts.
				k.waitForFinalState(k.client, callbackID, stateSucceeded, 1)
				k.expectOnlyCall(change.newName, queuedID)
				if want := `slimfaas_dead_letters{function="` + change.newName +
					`"} 1`; !strings.Contains(k.leader.scrapeMetrics(t), want) {
					t.Errorf("metrics lack %s", want)
				}
				k.scaledToZero = false
				watchNamespaces(change.after)
				k.expectDelivery(queuedID, change.newName, "api.x", 200)

				if letters := k.listDeadLetters(change.newName, ""); len(letters) != 1 {
					t.Fatalf("dead letters = %+v, want one", letters)
				}
				k.redriveDeadLetters(change.newName, "", 1)
				k.expectDelivery(deadID, change.newName, "api.x", 200)
			})
		})
	}
}

func TestCallsWaitForTheirNamespace(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		k := newKubeQueue(t, 3)
		k.scaledToZero = true
		k.publishTable("x", "api.x")
		firstID := k.submitWorkloadCall("api", "api.x")
		k.scaledToZero = false
		k.publishTable("y", "api.y")
		staleEdgeID := k.submitWorkloadCall("api", "api.x") // the edge's function table is outdated
		k.expectDelivery(k.submitWorkloadCall("api", "api.y"), "api", "api.y", 200)
		k.expectFunctionsWithCalls("api.x", "api.x")

		k.stopNode(k.leader) // the next leader must recover from the log that unqualified names belong to x
		k.connectEdge()
		k.expectDelivery(k.submitWorkloadCall("api", ""), "api", "api.y", 200)
		k.expectFunctionsWithCalls("api.x", "api.x")

		k.publishTable("x", "api.x")
		callInY := k.submitWorkloadCall("api", "api.y")
		k.eventually("both calls of x run", func() bool { return k.leader.dispatcher.Stats().Attempts == 2 })
		for _, id := range [][]byte{firstID, staleEdgeID} {
			if grant := k.edge.nextGrant(); string(grant.GetId()) != string(id) || grant.GetWorkload() != "api.x" {
				t.Fatalf("got grant %v, want call %x for api.x", grant, id)
			}
		}
		k.expectFunctionsWithCalls("api,api.y", "api.y")
		k.expectOnlyCall("api.y", callInY)
	})
}

func TestDottedNameIsNotAnotherNamespacesWorkload(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		k := newKubeQueue(t, 1)
		k.scaledToZero = true
		k.publishTable("x", "api.y.x")
		dottedNameID := k.submitWorkloadCall("api.y", "api.y.x")
		k.scaledToZero = false
		k.publishTable("y", "api.y")
		k.expectDelivery(k.submitWorkloadCall("api", "api.y"), "api", "api.y", 200)
		k.expectOnlyCall("api.y.x", dottedNameID)

		k.publishTable("x", "api.y.x")
		k.expectDelivery(dottedNameID, "api.y", "api.y.x", 200)
		callInY := k.submitWorkloadCall("api", "api.y")
		// "api.y" is taken by the workload in x, so the workload api in y is shown as name@namespace.
		k.expectFunctionsWithCalls("api@y", "api@y")
		k.expectOnlyCall("api@y", callInY)
	})
}

func TestCallOfUnknownNamespaceWaits(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		k := newKubeQueue(t, 1)
		id := k.submitWorkloadCall("api", "") // stored by an older release
		k.publishTable("own,y", "api.own", "api.y")
		// "api@" is the name for calls whose namespace is unknown.
		k.expectFunctionsWithCalls("api@", "api@")
		k.publishTable("y", "api.y")
		k.expectDelivery(k.submitWorkloadCall("api", "api.y"), "api", "api.y", 200)
		k.expectOnlyCall("api@", id)
		k.cancelCalls("api@", "", 1)
	})
}

// An orphan is a call of a deleted function, and becomes a dead letter after OrphanDeadAfter. A function
// whose namespace is no longer watched does not count as deleted.
func TestCallsOfUnwatchedNamespaceDoNotExpireAsOrphans(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		k := newKubeQueue(t, 1, func(c *Config) {
			c.OrphanDeadAfter = 100 * time.Millisecond
			c.HousekeepingInterval = 20 * time.Millisecond
		})
		k.scaledToZero = true
		k.publishTable("x", "api.x")
		unwatchedID := k.submitWorkloadCall("api", "api.x")
		k.publishTable("y")
		// Dead-lettering an orphan counts as one attempt, although nothing is delivered.
		k.waitForFinalState(k.client, k.submitWorkloadCall("removed", "removed.y"), stateDead, 1)
		if call := k.getCall(k.client, unwatchedID, 0); call.GetState() != wire.CallState_CALL_STATE_QUEUED {
			t.Fatalf("call of the unwatched namespace: %v", call)
		}
		k.publishTable("x")
		k.waitForFinalState(k.client, unwatchedID, stateDead, 1)
	})
}

// A worker is refused if it asks for a workload's function name ("blog.y"), or for the short name ("api", "shop") of a
// workload in the home namespace (x) or in SlimFaas's own namespace.
func TestWorkerCannotTakeShortName(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		k := newKubeQueue(t, 1)
		k.publishTable("x", "api.x")
		k.publishTable("own,x,y", "api.x", "shop.own", "blog.y")
		address, _ := k.leader.Addr()
		clientAs := func(role string) wireconnect.WorkerServiceClient {
			return wireconnect.NewWorkerServiceClient(k.newHTTPClient(), "http://"+address.String(),
				connect.WithInterceptors(bearerToken(k.tokens[role])))
		}
		// Open the session of an edge. The result's Index is the session's ID.
		session := k.submit(k.client, &wire.Op{Op: &wire.Op_OpenSession{OpenSession: &wire.OpenSession{
			Name:        "edge-0",
			Incarnation: "b",
			Kind:        wire.SessionKind_SESSION_KIND_EDGE,
		}}})[0].GetIndex()
		for name, refused := range map[string]bool{"api": true, "shop": true, "blog.y": true, "blog": false} {
			var result *wire.ChangeWorkersResponse
			k.eventually("a verdict", func() bool {
				// Poll as a scaler would, so that the queue knows that there is a scaler that will learn of new
				// workers.
				_, _ = clientAs("scaler").WatchWorkers(t.Context(), connect.NewRequest(&wire.WatchWorkersRequest{Namespace: "own"}))
				response, err := clientAs("edge").ChangeWorkers(t.Context(), connect.NewRequest(&wire.ChangeWorkersRequest{
					Session: session,
					Joins: []*wire.WorkerJoin{{
						Worker:   &wire.Worker{Id: "id-" + name, Function: name},
						Function: &wire.WorkerFunction{Name: name, Specification: function.Encode(function.Default())},
					}},
				}))
				if err != nil {
					t.Fatal(err)
				}
				result = response.Msg
				return result.GetRetryReason() == ""
			})
			// WORKER_VERDICT_WORKLOAD refuses a worker because a workload has its name.
			if got := result.GetVerdicts()[0] == wire.WorkerVerdict_WORKER_VERDICT_WORKLOAD; got != refused {
				t.Errorf("worker %s: got %v, want refused = %v", name, result, refused)
			}
		}
	})
}
