package app

import (
	"encoding/json"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// A function may start private jobs of its own namespace, with any environment variable. For jobs of another
// namespace it is treated as an external caller.
func TestFunctionIsExternalCallerToJobsOfOtherNamespaces(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		// Clients authenticate with a role: the "scaler" configures and starts jobs, and the "edge" (the reverse
		// proxy) forwards the requests of callers.
		address, _ := c.waitForLeader().Addr()
		clientAs := func(role string) wireconnect.JobServiceClient {
			return wireconnect.NewJobServiceClient(c.newHTTPClient(), "http://"+address.String(),
				connect.WithInterceptors(bearerToken(c.tokens[role])))
		}
		change := func(role string, change *wire.JobChange) *wire.OpResult {
			t.Helper()
			resp, err := clientAs(role).Change(t.Context(),
				connect.NewRequest(&wire.JobChangeRequest{Changes: []*wire.JobChange{change}}))
			if err != nil {
				t.Fatal(err)
			}
			return resp.Msg.GetResults()[0]
		}
		setup := &wire.JobConfigure{Epoch: 1, IsolatesNamespaces: true}
		for name, visibility := range map[string]job.Visibility{"private": job.Private, "public": job.Public} {
			configuration, err := json.Marshal(job.Configuration{Image: "i", Visibility: visibility})
			if err != nil {
				t.Fatal(err)
			}
			setup.Jobs = append(setup.Jobs, &wire.JobConfiguration{Name: name, Namespace: "shop", Configuration: configuration})
		}
		change("scaler", &wire.JobChange{Change: &wire.JobChange_Configure{Configure: setup}})
		const internal = wire.CallerKind_CALLER_KIND_INTERNAL
		const preloadEnv = `,"Environments":[{"Name":"LD_PRELOAD","Value":"/tmp/x.so"}]`
		// A JobNeighbor names the namespaces in which the caller is internal. For jobs of any other namespace,
		// KindElsewhere replaces the request's CallerKind. OUTSIDE means an external caller.
		callerIn := func(namespace string) *wire.JobNeighbor {
			return &wire.JobNeighbor{Namespaces: []string{namespace}, KindElsewhere: wire.CallerKind_CALLER_KIND_OUTSIDE}
		}
		for _, c := range []struct {
			callerNamespace, job, environment string
			want                              wire.Code
		}{
			{"shop", "private", "", wire.Code_CODE_OK}, {"shop", "private", preloadEnv, wire.Code_CODE_OK},
			{"bank", "private", "", wire.Code_CODE_NOT_FOUND}, {"bank", "public", "", wire.Code_CODE_OK},
			{"bank", "public", preloadEnv, wire.Code_CODE_INVALID},
		} {
			submit := &wire.JobSubmit{
				Id:         newID(),
				Job:        c.job,
				Request:    []byte(`{"Args":["1"]` + c.environment + `}`),
				CallerKind: internal,
				Neighbor:   callerIn(c.callerNamespace),
			}
			if got := change("edge", &wire.JobChange{Change: &wire.JobChange_Submit{Submit: submit}}); got.GetCode() != c.want {
				t.Errorf("%s starts a run of %s with %q: %v", c.callerNamespace, c.job, c.environment, got)
			}
			schedule := []byte(`{"Schedule":"0 0 1 1 *"` + c.environment + `}`)
			put := &wire.JobPut{
				Neighbor:  callerIn(c.callerNamespace),
				Schedules: []*wire.JobSchedule{{Id: newID(), Job: c.job, Schedule: schedule, CallerKind: internal}},
			}
			if got := change("edge", &wire.JobChange{Change: &wire.JobChange_Put{Put: put}}); got.GetCode() != c.want {
				t.Errorf("%s schedules %s with %q: %v", c.callerNamespace, c.job, c.environment, got)
			}
		}
		runID := newID()
		change("edge", &wire.JobChange{
			Change: &wire.JobChange_Submit{
				Submit: &wire.JobSubmit{Id: runID, Job: "private", Request: []byte(`{}`), CallerKind: internal},
			},
		})
		for _, from := range []string{"bank", "shop"} {
			resp, err := clientAs("edge").GetRun(t.Context(), connect.NewRequest(&wire.GetJobRunRequest{
				Id:         runID,
				Job:        "private",
				CallerKind: internal,
				Neighbor:   callerIn(from),
			}))
			if err != nil || (resp.Msg.GetRun() != nil) != (from == "shop") {
				t.Errorf("%s reads a run of a private job: %v %v", from, resp, err)
			}
			cancel := &wire.JobCancel{Id: runID, Job: "private", CallerKind: internal, Neighbor: callerIn(from)}
			if got := change("edge", &wire.JobChange{
				Change: &wire.JobChange_Cancel{Cancel: cancel},
			}); (got.GetCode() == wire.Code_CODE_OK) != (from == "shop") {
				t.Errorf("%s cancels a run of a private job: %v", from, got)
			}
		}
		// A schedule created from another namespace belongs to an external caller, also when it fires.
		schedules, err := clientAs("edge").ListSchedules(t.Context(),
			connect.NewRequest(&wire.ListJobSchedulesRequest{Job: "public", CallerKind: wire.CallerKind_CALLER_KIND_OUTSIDE}))
		if err != nil || len(schedules.Msg.GetSchedules()) != 1 {
			t.Errorf("external callers see %v, want the one schedule of the other namespace: %v", schedules, err)
		}
	})
}

func TestOnlyInternalCallersManageRunsOfRemovedJob(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		address, _ := c.waitForLeader().Addr()
		clientAs := func(role string) wireconnect.JobServiceClient {
			return wireconnect.NewJobServiceClient(c.newHTTPClient(), "http://"+address.String(),
				connect.WithInterceptors(bearerToken(c.tokens[role])))
		}
		apply := func(role string, change *wire.JobChange) bool {
			t.Helper()
			resp, err := clientAs(role).Change(t.Context(),
				connect.NewRequest(&wire.JobChangeRequest{Changes: []*wire.JobChange{change}}))
			if err != nil {
				t.Fatal(err)
			}
			return resp.Msg.GetResults()[0].GetCode() == wire.Code_CODE_OK
		}
		configure := func(jobs ...*wire.JobConfiguration) bool {
			catalog := &wire.JobConfigure{Epoch: 1, IsolatesNamespaces: true, Jobs: jobs}
			return apply("scaler", &wire.JobChange{Change: &wire.JobChange_Configure{Configure: catalog}})
		}
		id := newID()
		submit := &wire.JobChange_Submit{Submit: &wire.JobSubmit{Id: id, Job: "gone", Request: []byte(`{}`)}}
		if !configure(&wire.JobConfiguration{Name: "gone", Configuration: []byte(`{"Image":"i"}`)}) ||
			!apply("edge", &wire.JobChange{Change: submit}) || !configure() {
			t.Fatal("cannot queue a run and remove its job")
		}
		for _, test := range []struct {
			job   string
			kind  wire.CallerKind
			scope *wire.JobNeighbor
			want  bool
		}{
			{"gone", wire.CallerKind_CALLER_KIND_OUTSIDE, nil, false},
			{"gone", wire.CallerKind_CALLER_KIND_KEY, nil, false},
			{"gone", wire.CallerKind_CALLER_KIND_INTERNAL, &wire.JobNeighbor{Namespaces: []string{"bank"}}, false},
			{"other", wire.CallerKind_CALLER_KIND_INTERNAL, nil, false},
			{"gone", wire.CallerKind_CALLER_KIND_INTERNAL, nil, true},
		} {
			list, err := clientAs("edge").ListRuns(t.Context(),
				connect.NewRequest(&wire.ListJobRunsRequest{Job: test.job, CallerKind: test.kind, Neighbor: test.scope}))
			if err != nil || list.Msg.GetFound() != test.want || (len(list.Msg.GetRuns()) == 1) != test.want {
				t.Errorf("%v: ListRuns() = %v, %v, want the job and its one run found: %t", test, list, err, test.want)
			}
			run, err := clientAs("edge").GetRun(t.Context(),
				connect.NewRequest(&wire.GetJobRunRequest{Id: id, Job: test.job, CallerKind: test.kind, Neighbor: test.scope}))
			if err != nil || (run.Msg.GetRun() != nil) != test.want {
				t.Errorf("%v: GetRun() = %v, %v, want the run found: %t", test, run, err, test.want)
			}
			cancel := &wire.JobCancel{Id: id, Job: test.job, CallerKind: test.kind, Neighbor: test.scope}
			if got := apply("edge", &wire.JobChange{Change: &wire.JobChange_Cancel{Cancel: cancel}}); got != test.want {
				t.Errorf("%v: cancelled = %t, want %t", test, got, test.want)
			}
		}
	})
}

// The requests of the queued runs exceed the size limit of one response. The scaler receives the oldest
// first, and the rest after it reports those as read.
func TestScalerReadsLargeJobRequestsInPages(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		const runCount = 12
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		address, _ := leader.Addr()
		clientAs := func(role string) wireconnect.JobServiceClient {
			return wireconnect.NewJobServiceClient(c.newHTTPClient(), "http://"+address.String(),
				connect.WithInterceptors(bearerToken(c.tokens[role])))
		}
		applyChanges := func(role string, changes ...*wire.JobChange) {
			t.Helper()
			resp, err := clientAs(role).Change(t.Context(), connect.NewRequest(&wire.JobChangeRequest{Changes: changes}))
			if err != nil {
				t.Fatal(err)
			}
			for _, result := range resp.Msg.GetResults() {
				if result.GetCode() != wire.Code_CODE_OK {
					t.Fatalf("result of a job change = %v, want CODE_OK", result)
				}
			}
		}
		configuration, err := json.Marshal(job.Configuration{Image: "large", Visibility: job.Public})
		if err != nil {
			t.Fatal(err)
		}
		applyChanges("scaler", &wire.JobChange{Change: &wire.JobChange_Configure{Configure: &wire.JobConfigure{
			Epoch: 1,
			Jobs:  []*wire.JobConfiguration{{Name: "large", Configuration: configuration}},
		}}})
		for range runCount {
			applyChanges("edge", &wire.JobChange{Change: &wire.JobChange_Submit{Submit: &wire.JobSubmit{
				Id:      newID(),
				Job:     "large",
				Request: []byte(`{"Args":["` + strings.Repeat("x", 250<<10) + `"]}`),
			}}})
		}
		var receivedRunIDs [][]byte
		// Each element describes one response: how many runs it lists, and how many of those come with their
		// request body. A response ends at the run whose body brings it to the size limit, which is the ninth.
		for _, want := range []struct{ runs, requests int }{{9, 9}, {runCount, 3}, {runCount, 0}} {
			resp, err := clientAs("scaler").Work(t.Context(),
				connect.NewRequest(&wire.JobWorkRequest{Queued: 100, CachedRuns: receivedRunIDs}))
			if err != nil {
				t.Fatal(err)
			}
			requests := 0
			for _, run := range resp.Msg.GetRuns() {
				if len(run.GetRequest()) > 0 {
					requests++
					receivedRunIDs = append(receivedRunIDs, run.GetId())
				}
			}
			if len(resp.Msg.GetRuns()) != want.runs || requests != want.requests {
				t.Errorf("the scaler reads %d runs with %d requests, want %+v", len(resp.Msg.GetRuns()), requests, want)
			}
		}
	})
}
