package app

import (
	"encoding/json"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// A function may start private jobs of its own namespace, with any environment variable. For jobs of another
// namespace it is treated as an external caller.
func TestFunctionIsExternalCallerToJobsOfOtherNamespaces(t *testing.T) {
	c := newCluster(t, 1)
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
	setup := &wire.JobConfigure{Epoch: 1, NamespacesApart: true}
	for name, visibility := range map[string]job.Visibility{"private": job.Private, "public": job.Public} {
		configuration, err := json.Marshal(job.Configuration{Image: "i", Visibility: visibility})
		if err != nil {
			t.Fatal(err)
		}
		setup.Jobs = append(setup.Jobs, &wire.JobConfiguration{Name: name, Namespace: "shop", Configuration: configuration})
	}
	change("scaler", &wire.JobChange{Change: &wire.JobChange_Configure{Configure: setup}})
	const internal, preloadEnv = wire.CallerKind_CALLER_KIND_INTERNAL, `,"Environments":[{"Name":"LD_PRELOAD","Value":"/tmp/x.so"}]`
	callerFrom := func(namespace string) *wire.JobNeighbor {
		return &wire.JobNeighbor{Namespaces: []string{namespace}, Elsewhere: wire.CallerKind_CALLER_KIND_OUTSIDE}
	}
	for _, c := range []struct {
		from, job, environment string
		want                   wire.Code
	}{
		{"shop", "private", "", wire.Code_CODE_OK}, {"shop", "private", preloadEnv, wire.Code_CODE_OK},
		{"bank", "private", "", wire.Code_CODE_NOT_FOUND}, {"bank", "public", "", wire.Code_CODE_OK},
		{"bank", "public", preloadEnv, wire.Code_CODE_INVALID},
	} {
		submit := &wire.JobSubmit{
			Id: newID(), Job: c.job, Request: []byte(`{"Args":["1"]` + c.environment + `}`), CallerKind: internal,
			Neighbor: callerFrom(c.from),
		}
		if got := change("edge", &wire.JobChange{Change: &wire.JobChange_Submit{Submit: submit}}); got.GetCode() != c.want {
			t.Errorf("%s starts a run of %s with %q: %v", c.from, c.job, c.environment, got)
		}
		schedule := []byte(`{"Schedule":"0 0 1 1 *"` + c.environment + `}`)
		put := &wire.JobPut{
			Neighbor:  callerFrom(c.from),
			Schedules: []*wire.JobSchedule{{Id: newID(), Job: c.job, Schedule: schedule, CallerKind: internal}},
		}
		if got := change("edge", &wire.JobChange{Change: &wire.JobChange_Put{Put: put}}); got.GetCode() != c.want {
			t.Errorf("%s schedules %s with %q: %v", c.from, c.job, c.environment, got)
		}
	}
	run := newID()
	change("edge", &wire.JobChange{
		Change: &wire.JobChange_Submit{
			Submit: &wire.JobSubmit{Id: run, Job: "private", Request: []byte(`{}`), CallerKind: internal},
		},
	})
	for _, from := range []string{"bank", "shop"} {
		resp, err := clientAs("edge").GetRun(t.Context(), connect.NewRequest(&wire.GetJobRunRequest{
			Id: run, Job: "private", CallerKind: internal, Neighbor: callerFrom(from),
		}))
		if err != nil || (resp.Msg.GetRun() != nil) != (from == "shop") {
			t.Errorf("%s reads a run of a private job: %v %v", from, resp, err)
		}
		cancel := &wire.JobCancel{Id: run, Job: "private", CallerKind: internal, Neighbor: callerFrom(from)}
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
}

// The requests of the queued runs exceed the size limit of one response. The scaler receives the oldest
// first, and the rest after it reports those as read.
func TestScalerReadsLargeJobRequestsInPages(t *testing.T) {
	const runs = 12
	c := newCluster(t, 1)
	leader := c.waitForLeader()
	address, _ := leader.Addr()
	clientAs := func(role string) wireconnect.JobServiceClient {
		return wireconnect.NewJobServiceClient(c.newHTTPClient(), "http://"+address.String(),
			connect.WithInterceptors(bearerToken(c.tokens[role])))
	}
	change := func(role string, changes ...*wire.JobChange) {
		t.Helper()
		resp, err := clientAs(role).Change(t.Context(), connect.NewRequest(&wire.JobChangeRequest{Changes: changes}))
		if err != nil {
			t.Fatal(err)
		}
		for _, result := range resp.Msg.GetResults() {
			if result.GetCode() != wire.Code_CODE_OK {
				t.Fatalf("a change: %v", result)
			}
		}
	}
	configuration, err := json.Marshal(job.Configuration{Image: "large", Visibility: job.Public})
	if err != nil {
		t.Fatal(err)
	}
	change("scaler", &wire.JobChange{Change: &wire.JobChange_Configure{Configure: &wire.JobConfigure{
		Epoch: 1, Jobs: []*wire.JobConfiguration{{Name: "large", Configuration: configuration}},
	}}})
	for range runs {
		change("edge", &wire.JobChange{Change: &wire.JobChange_Submit{Submit: &wire.JobSubmit{
			Id: newID(), Job: "large", Request: []byte(`{"Args":["` + strings.Repeat("x", 250<<10) + `"]}`),
		}}})
	}
	var read [][]byte
	for _, want := range []struct{ listed, requests int }{{9, 9}, {runs, 3}, {runs, 0}} {
		resp, err := clientAs("scaler").Work(t.Context(), connect.NewRequest(&wire.JobWorkRequest{Queued: 100, Read: read}))
		if err != nil {
			t.Fatal(err)
		}
		requests := 0
		for _, run := range resp.Msg.GetRuns() {
			if len(run.GetRequest()) > 0 {
				requests++
				read = append(read, run.GetId())
			}
		}
		if len(resp.Msg.GetRuns()) != want.listed || requests != want.requests {
			t.Errorf("the scaler reads %d runs with %d requests, want %+v", len(resp.Msg.GetRuns()), requests, want)
		}
	}
}
