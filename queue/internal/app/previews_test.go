package app

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// previewQueue is a queue to which a test speaks as the edges and the leading scaler of the namespace "own".
type previewQueue struct{ *kubeQueue }

func newPreviewQueue(t *testing.T, size int) previewQueue {
	return previewQueue{newKubeQueue(t, size, allowStreams, func(c *Config) { c.StoreBytes = 1 << 30 })}
}

func (q previewQueue) leaderAs(role string) (string, connect.ClientOption) {
	address, _ := q.waitForLeader().Addr()
	return "http://" + address.String(), connect.WithInterceptors(bearerToken(q.tokens[role]))
}

func (q previewQueue) jobs() jobClients {
	clientAs := func(role string) wireconnect.JobServiceClient {
		url, token := q.leaderAs(role)
		return wireconnect.NewJobServiceClient(q.newHTTPClient(), url, token)
	}
	return jobClients{q.t, clientAs("edge"), clientAs("scaler")}
}

func (q previewQueue) change(request *wire.ChangePreviewsRequest) {
	q.t.Helper()
	url, token := q.leaderAs("scaler")
	client := wireconnect.NewPreviewServiceClient(q.newHTTPClient(), url, token)
	if _, err := client.ChangePreviews(q.t.Context(), connect.NewRequest(request)); err != nil {
		q.t.Fatal(err)
	}
}

func previewsOf(namespace, uid string) []*wire.Preview {
	return []*wire.Preview{{Namespace: namespace, Uid: uid}}
}

// erase repeats the request for longer than an erasure takes, as the scaler does.
func (q previewQueue) erase(previews []*wire.Preview) {
	q.t.Helper()
	for range 5 {
		q.change(&wire.ChangePreviewsRequest{Erase: previews})
		<-time.After(time.Second)
	}
}

// stored returns a namespace's entry in GET /namespaces, which has only its name if it is not listed.
func (q previewQueue) stored(namespace string) statusview.Namespace {
	q.t.Helper()
	var list []statusview.Namespace
	if err := json.Unmarshal([]byte(q.expectOperatorResponse("GET /namespaces", "", "", 200, "")), &list); err != nil {
		q.t.Fatal(err)
	}
	if i := slices.IndexFunc(list, func(n statusview.Namespace) bool { return n.Name == namespace }); i >= 0 {
		return list[i]
	}
	return statusview.Namespace{Name: namespace}
}

func (q previewQueue) expectStored(want statusview.Namespace) {
	q.t.Helper()
	if got := q.stored(want.Name); got != want {
		q.t.Errorf("stored = %+v, want %+v", got, want)
	}
}

func (q previewQueue) propose(commands ...raftcmd.Command) {
	q.t.Helper()
	results, _, err := q.waitForLeader().node.Propose(q.t.Context(), commands)
	if err != nil || results[0].Code != fsm.OK {
		q.t.Fatalf("Propose() = %+v, %v, want OK", results, err)
	}
}

// writeValue stores a value, and returns whether its idempotency key was known.
func (q previewQueue) writeValue(namespace, id, key string) (isRepeated bool) {
	q.t.Helper()
	result := q.submit(q.client, &wire.Op{Op: &wire.Op_WriteData{WriteData: &wire.DataRequest{
		Method:         "POST",
		Table:          wire.DataTable_DATA_TABLE_SETS,
		Namespace:      namespace,
		Id:             []byte(id),
		Body:           []byte("x"),
		IdempotencyKey: key,
	}}})[0]
	if result.GetCode() != wire.Code_CODE_OK {
		q.t.Fatalf("writing %s in %s = %v, want OK", id, namespace, result)
	}
	return result.GetRepeated()
}

// addWorkerName leaves a name whose worker has disconnected.
func (q previewQueue) addWorkerName(name, namespace string) {
	for _, command := range []*wire.WorkerCommand{
		{Join: &wire.WorkerJoin{
			Worker:   &wire.Worker{Id: name, Function: name},
			Function: &wire.WorkerFunction{Name: name, Namespace: namespace},
		}},
		{Leaves: []string{name}, KeepMs: time.Hour.Milliseconds()},
	} {
		body, _ := proto.Marshal(command)
		q.propose(raftcmd.KindCommand{Kind: workerfsm.Kind.Number, Body: body})
	}
}

// subscribe subscribes a workload as an operator does. The stream is created if it is missing.
func (q previewQueue) subscribe(name, workload string, isPrivate bool) {
	_, namespace, _ := strings.CutLast(workload, ".")
	command, _ := stream.EncodeCommand(&wire.StreamCommand{
		Stream:     name,
		Function:   q.leader.nameResolver.StoredName(workload, workload),
		MaxStreams: 100,
		Seed:       newID(),
		Command: &wire.StreamCommand_Subscribe{Subscribe: &wire.StreamSubscribe{
			Namespace: namespace,
			Private:   isPrivate,
			Create:    true,
			MaxAgeMs:  time.Hour.Milliseconds(),
			MaxLength: 100,
		}},
	}, nil)
	q.propose(command)
}

// scheduleCall gives a workload in the table a scheduled call.
func (q previewQueue) scheduleCall(workload string) {
	spec, _ := function.Parse("api", map[string]string{function.AnnotationSchedules: `[{"Schedule":"0 0 29 2 *","Path":"/"}]`})
	withRetryDelays()(&spec)
	for _, node := range q.nodes {
		entry, _ := node.functionTable.Get(workload)
		record := proto.CloneOf(entry.Record)
		record.Version.Seq += 100
		record.Specification = function.Encode(spec)
		node.functionTable.Apply(record)
	}
}

// storeEverything gives a namespace with the function api and the job seed one of each thing that can be stored.
func (q previewQueue) storeEverything(namespace string) statusview.Namespace {
	q.t.Helper()
	api := "api." + namespace
	q.expectDelivery(q.submitWorkloadCall(api, api), api, api, 500) // a dead letter
	q.submitWorkloadCall(api, api)
	q.edge.nextGrant() // a running attempt that never reports
	q.submitCallWith(q.client, api, func(a *wire.Accept) { a.DelayMs = uint64(time.Hour.Milliseconds()) })
	q.scheduleCall(api)
	q.subscribe("private-"+namespace, api, true)
	q.subscribe("shared", api, false)
	q.writeValue(namespace, "seeded", "")
	q.addWorkerName("pdf-"+namespace, namespace)
	q.submit(q.client, override.PauseOp(api), override.SleepOp(api, time.Hour), override.ForceOp(api, 0, time.Hour),
		&wire.Op{Op: &wire.Op_SetScale{SetScale: &wire.SetScale{Function: api, ForMs: 3_600_000}}})
	jobs, begun := q.jobs(), newID()
	jobs.submit(&wire.JobSubmit{Id: begun, Job: "seed." + namespace})
	jobs.change(jobs.scaler, &wire.JobChange{Change: &wire.JobChange_Begin{Begin: &wire.JobBegin{Id: begun, Epoch: 1}}})
	jobs.submit(&wire.JobSubmit{Id: newID(), Job: "seed." + namespace})
	jobs.putSchedule("seed."+namespace, newID(), nil)
	want := statusview.Namespace{
		Name:        namespace,
		Functions:   1,
		Jobs:        1,
		Calls:       2,
		DeadLetters: 1,
		Streams:     2,
		DataItems:   1,
		DataBytes:   1,
		Schedules:   2,
		Runs:        2,
		WorkerNames: 1,
		Overrides:   4,
	}
	q.eventually("the scheduled call is recorded", func() bool { return q.stored(namespace).Schedules == 2 })
	q.expectStored(want)
	return want
}

func TestErasingAPreviewLeavesProductionWhole(t *testing.T) {
	for _, firstWatched := range []string{"*", "prod", "pr-7"} { // it decides the stored names
		t.Run(firstWatched, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				q := newPreviewQueue(t, 1)
				q.publishTable(firstWatched, "api."+strings.Replace(firstWatched, "*", "prod", 1))
				q.publishTable("*", "api.prod", "api.pr-7")
				q.jobs().publish("seed.pr-7 seed.prod")
				q.change(&wire.ChangePreviewsRequest{Add: previewsOf("pr-7", "uid-1")})
				production := q.storeEverything("prod")
				q.change(&wire.ChangePreviewsRequest{Release: previewsOf("pr-7", "uid-1")})
				preview := q.storeEverything("pr-7")

				q.publishTable("*", "api.prod")
				q.scheduleCall("api.prod")
				q.jobs().publish("seed.prod")
				q.erase(previewsOf("pr-7", "uid-1"))
				preview.Functions = 0
				preview.Jobs = 0
				q.expectStored(preview) // it is not recorded

				q.change(&wire.ChangePreviewsRequest{Add: previewsOf("pr-7", "uid-1")})
				q.erase(previewsOf("pr-7", "uid-1"))
				q.expectStored(statusview.Namespace{Name: "pr-7"})
				q.expectStored(production)
				alerting := regexp.MustCompile(`(oldest_due_seconds|dead_letters|lost_total|overdue_seconds)\{.*pr-7.*\} [1-9].*`)
				if got := alerting.FindAllString(q.leader.scrapeMetrics(t), -1); got != nil {
					t.Errorf("series of the preview that alerts watch = %q, want none above 0", got)
				}
			})
		})
	}
}

func TestErasureWaitsUntilNothingIsPublished(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		q := newPreviewQueue(t, 1)
		q.publishTable("*", "api.pr-7")
		q.writeValue("pr-7", "seeded", "")
		q.change(&wire.ChangePreviewsRequest{Add: previewsOf("pr-7", "uid-1")})
		want := q.stored("pr-7")
		q.erase(previewsOf("pr-7", "uid-1"))
		q.expectStored(want)

		q.jobs().publish("seed.pr-7")
		q.publishTable("*", "api.prod")
		q.erase(previewsOf("pr-7", "uid-1"))
		want.Functions = 0
		want.Jobs = 1
		q.expectStored(want)
	})
}

func TestErasureSparesWhatOnlyLooksLikeThePreviews(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		q := newPreviewQueue(t, 1)
		q.scaledToZero = true
		q.publishTable("prod", "api.pr-7.prod") // stored as api.pr-7
		q.submitWorkloadCall("api.pr-7", "api.pr-7.prod")
		q.publishTable("*", "api.pr-7.prod", "api.pr-70")
		q.submitWorkloadCall("api.pr-70", "api.pr-70")
		q.submit(q.client, override.PauseOp("api.pr-7.prod"))
		q.addWorkerName("pdf@pr-7", "prod")
		q.submitCall(q.client, "pdf@pr-7")
		q.writeValue("pr-70", "seeded", "")
		q.writeValue("", "pr-7", "")
		before := []statusview.Namespace{q.stored("prod"), q.stored("pr-70"), q.stored("own")}
		if before[0].Calls != 2 {
			t.Fatalf("calls of prod = %d, want 2", before[0].Calls)
		}
		previews := slices.Concat(previewsOf("pr-7", "uid-1"), previewsOf("own", "uid-2"))
		q.change(&wire.ChangePreviewsRequest{Add: previews})
		q.erase(previews)
		before[2].IsPreview = true
		for _, want := range append(before, statusview.Namespace{Name: "pr-7"}) {
			q.expectStored(want)
		}
	})
}

func TestSuccessorThatWasAlreadyServedKeepsEverything(t *testing.T) {
	for name, test := range map[string]struct {
		activityAge time.Duration
		wantItems   int
	}{
		"served after its creation": {time.Minute, 1},
		"only the preview was":      {2 * time.Hour, 0},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				q := newPreviewQueue(t, 1)
				q.publishTable("*", "api.prod")
				q.writeValue("demo", "orders", "")
				q.propose(raftcmd.RecordActivity{Activities: []raftcmd.Activity{
					{Function: "api.demo", AtUnixMs: time.Now().Add(-test.activityAge).UnixMilli()},
					{Function: "api.prod", AtUnixMs: time.Now().UnixMilli()},
				}})
				previews := previewsOf("demo", "uid-1")
				q.change(&wire.ChangePreviewsRequest{Add: previews})
				previews[0].SuccessorCreatedUnixMs = time.Now().Add(-time.Hour).UnixMilli()
				q.erase(previews)
				q.expectStored(statusview.Namespace{Name: "demo", DataItems: test.wantItems, DataBytes: uint64(test.wantItems)})
			})
		})
	}
}

func TestIdempotencyKeysEndWithTheirPreview(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		q := newPreviewQueue(t, 1)
		q.scaledToZero = true
		deploy := func(uid string) {
			q.change(&wire.ChangePreviewsRequest{Add: previewsOf("pr-7", uid)})
			q.publishTable("*", "api.prod", "api.pr-7")
			q.jobs().publish("seed.pr-7 seed.prod")
		}
		expectSeed := func(namespace string, wantRepeated bool) {
			t.Helper()
			op := acceptOp(newID(), "api."+namespace, "x")
			withIdempotencyKey("seed", 1)(op.GetAccept())
			run := &wire.JobSubmit{Id: newID(), Job: "seed." + namespace, IdempotencyKey: "seed", RequestHash: make([]byte, 16)}
			q.jobs().submit(run)
			got := []bool{
				q.submit(q.client, op)[0].GetRepeated(), q.writeValue(namespace, "seeded", "seed"),
				q.jobs().namespaceOfRun(run.GetId()) == "",
			}
			if slices.Contains(got, !wantRepeated) {
				t.Errorf("%s: call, write and run are repeated = %v, want all %v", namespace, got, wantRepeated)
			}
		}
		deploy("uid-1")
		expectSeed("prod", false)
		expectSeed("pr-7", false)
		expectSeed("pr-7", true)
		q.publishTable("*", "api.prod")
		q.jobs().publish("seed.prod")
		q.erase(previewsOf("pr-7", "uid-1"))
		deploy("uid-2")
		expectSeed("pr-7", false)
		expectSeed("prod", true)
	})
}

func TestNextLeaderErasesALargePreview(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		q := newPreviewQueue(t, 3)
		q.scaledToZero = true
		q.publishTable("*", "api.pr-7")
		var calls []*wire.Op
		for range 200 {
			calls = append(calls, acceptOp(newID(), "api.pr-7", "x"))
		}
		for i := range 4 {
			for _, op := range calls {
				op.GetAccept().Id = newID()
			}
			q.submit(q.client, calls...)
			q.writeValue("pr-7", fmt.Sprint("value-", i), "")
		}
		if got := q.stored("pr-7").Calls; got != 800 {
			t.Fatalf("calls = %d, want 800", got)
		}
		q.publishTable("*", "api.prod")
		q.change(&wire.ChangePreviewsRequest{Add: previewsOf("pr-7", "uid-1")})
		q.change(&wire.ChangePreviewsRequest{Erase: previewsOf("pr-7", "uid-1")})
		q.stopNode(q.leader)
		q.erase(previewsOf("pr-7", "uid-1"))
		q.expectStored(statusview.Namespace{Name: "pr-7"})
	})
}

func TestOperatorErasesOnlyAnUnusedNamespace(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		q := newPreviewQueue(t, 1)
		q.publishTable("*", "api.prod")
		for _, namespace := range []string{"prod", "old", ""} {
			q.writeValue(namespace, "seeded", "")
		}
		expectLeftovers := func(want ...string) {
			t.Helper()
			report, err := q.client.Demand(t.Context(), connect.NewRequest(&wire.DemandRequest{WithHealth: true}))
			if err != nil || !slices.Equal(report.Msg.GetLeftoverNamespaces(), want) {
				t.Errorf("Demand() = %v, %v, want the leftovers %q", report, err, want)
			}
		}
		q.publishTable("prod,other", "api.prod")
		expectLeftovers()
		q.expectOperatorResponse("DELETE /namespaces/{}", "old", "", 409, "does not watch")
		q.publishTable("*", "api.prod")
		expectLeftovers("old")
		q.expectOperatorResponse("DELETE /namespaces/{}", "prod", "", 409, "has a function or a job")
		q.expectOperatorResponse("DELETE /namespaces/{}", "own", "", 409, "SlimFaas runs in")
		q.expectOperatorResponse("DELETE /namespaces/{}", "", "", 404, "Nothing is stored")
		q.expectOperatorResponse("DELETE /namespaces/{}", "old", "", 200, `"DataItems":1`)
		q.expectOperatorResponse("DELETE /namespaces/{}", "old", "", 404, "Nothing is stored")
		expectLeftovers()
		if got := q.stored("prod").DataItems + q.stored("own").DataItems; got != 2 {
			t.Errorf("values of the other namespaces = %d, want 2", got)
		}
	})
}
