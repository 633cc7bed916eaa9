package app

import (
	"crypto/sha256"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// jobClients talks to a queue as the edges and scalers of an installation in the namespace "sys" do.
type jobClients struct {
	t            *testing.T
	edge, scaler wireconnect.JobServiceClient
}

func newJobClients(t *testing.T) jobClients {
	c := newCluster(t, 1)
	address, _ := c.waitForLeader().Addr()
	clientAs := func(role string) wireconnect.JobServiceClient {
		return wireconnect.NewJobServiceClient(c.newHTTPClient(), "http://"+address.String(),
			connect.WithInterceptors(bearerToken(c.tokens[role])))
	}
	return jobClients{t, clientAs("edge"), clientAs("scaler")}
}

func (c jobClients) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c jobClients) change(client wireconnect.JobServiceClient, change *wire.JobChange) wire.Code {
	resp, err := client.Change(c.t.Context(),
		connect.NewRequest(&wire.JobChangeRequest{Changes: []*wire.JobChange{change}}))
	c.must(err)
	return resp.Msg.GetResults()[0].GetCode()
}

// publish sends a list of NAME.NAMESPACE, each with one schedule. The prefix "old:" means a scaler that knows no
// namesakes. The jobs of the namespace "vault" are private.
func (c jobClients) publish(list string) {
	list, isOld := strings.CutPrefix(list, "old:")
	catalog := &wire.JobConfigure{Epoch: 1, IsolatesNamespaces: true}
	rest := &wire.JobNamespaces{Own: "sys"}
	seen := map[string]bool{}
	for qualified := range strings.FieldsSeq(list) {
		name, namespace, _ := strings.Cut(qualified, ".")
		config := &wire.JobConfiguration{Name: name, Namespace: namespace, Configuration: []byte(`{"Visibility":"Public"}`)}
		if namespace == "vault" {
			config.Configuration = []byte(`{}`)
		}
		id := sha256.Sum256([]byte(name))
		schedule := &wire.JobSchedule{Id: id[:16], Job: name, Schedule: []byte(`{"Schedule":"@daily"}`)}
		if seen[name] {
			config.Name = qualified
			schedule.Job = qualified
			rest.Jobs = append(rest.Jobs, config)
			rest.Schedules = append(rest.Schedules, schedule)
			continue
		}
		seen[name] = true
		catalog.Jobs = append(catalog.Jobs, config)
		catalog.Schedules = append(catalog.Schedules, schedule)
	}
	if !isOld {
		catalog.Namespaces = rest
	}
	c.change(c.scaler, &wire.JobChange{Change: &wire.JobChange_Configure{Configure: catalog}})
}

func (c jobClients) submit(run *wire.JobSubmit) wire.Code {
	run.Request = []byte(`{}`)
	return c.change(c.edge, &wire.JobChange{Change: &wire.JobChange_Submit{Submit: run}})
}

func (c jobClients) putSchedule(name string, id, key []byte) wire.Code {
	return c.change(c.edge, &wire.JobChange{Change: &wire.JobChange_Put{Put: &wire.JobPut{
		Key:       key,
		Schedules: []*wire.JobSchedule{{Id: id, Job: name, Schedule: []byte(`{"Schedule":"@hourly"}`)}},
	}}})
}

func (c jobClients) listJobs(r *wire.ListJobsRequest) *wire.ListJobsResponse {
	resp, err := c.edge.ListJobs(c.t.Context(), connect.NewRequest(r))
	c.must(err)
	return resp.Msg
}

func (c jobClients) work(knowsBinding bool) *wire.JobWorkResponse {
	resp, err := c.scaler.Work(c.t.Context(),
		connect.NewRequest(&wire.JobWorkRequest{Queued: 100, KnowsBinding: knowsBinding}))
	c.must(err)
	return resp.Msg
}

// namespaceOfRun returns where a scaler would start a queued run, or "" if there is no such run.
func (c jobClients) namespaceOfRun(id []byte) string {
	work := c.work(true)
	for _, run := range work.GetRuns() {
		if slices.Equal(run.GetId(), id) {
			return job.NamespaceOf(work.GetBinding(), run.GetJob())
		}
	}
	return ""
}

// After the first catalog, a run and a schedule are added to the job that is called target. They must stay in its
// namespace through the later catalogs.
func TestRunsAndSchedulesStayInTheirNamespace(t *testing.T) {
	for _, tc := range []struct{ name, catalogs, target, wantNamespace, wantListed string }{
		{"no namesake", "etl.prod", "etl", "prod", "etl"},
		{"a namesake appears", "etl.prod|etl.dev etl.prod", "etl", "prod", "etl.dev etl.prod"},
		{"one appears in SlimFaas' namespace", "etl.prod|etl.sys etl.prod", "etl", "prod", "etl.prod etl.sys"},
		{"the namesake disappears", "etl.dev etl.prod|etl.prod", "etl.prod", "prod", "etl"},
		{"the job disappears", "etl.dev etl.vault|etl.vault", "etl.dev", "dev", "etl"},
		{"SlimFaas' job disappears", "etl.sys etl.prod|etl.prod", "etl", "sys", "etl"},
		{"a namesake follows the job", "etl.dev||etl.sys default.sys", "etl", "dev", "default etl"},
		{"the job returns", "etl.dev|etl.prod|etl.dev etl.prod", "etl", "dev", "etl.dev etl.prod"},
		{"upgrade", "old:etl.prod|etl.prod", "etl", "prod", "etl"},
		{"upgrade as a namesake appears", "old:etl.prod|etl.dev etl.prod", "etl", "prod", "etl.dev etl.prod"},
		{"upgrade, then the job disappears", "old:etl.dev|etl.dev etl.prod|etl.prod", "etl", "dev", "etl"},
		{"upgrade without the job", "old:etl.dev|old:||etl.sys", "etl", "_unknown", "etl"},
		{"an older scaler prefers a namesake", "etl.prod|old:etl.dev", "etl", "prod", "etl"},
		{"an older scaler takes over", "|etl.prod|old:etl.prod", "etl", "prod", "etl"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				c := newJobClients(t)
				catalogs := strings.Split(tc.catalogs, "|")
				if catalogs[0] == "" { // the job is created after the upgrade
					c.publish("")
					catalogs = catalogs[1:]
				}
				c.publish(catalogs[0])
				runID := newID()
				scheduleID := newID()
				c.submit(&wire.JobSubmit{Id: runID, Job: tc.target})
				c.putSchedule(tc.target, scheduleID, nil)
				for _, catalog := range catalogs[1:] {
					c.publish(catalog)
				}
				if got := c.namespaceOfRun(runID); got != tc.wantNamespace {
					t.Errorf("the run is in %q, want %q", got, tc.wantNamespace)
				}
				if got := c.checkListedJobs(tc.wantNamespace); got != tc.wantListed {
					t.Errorf("listed %q, want %q", got, tc.wantListed)
				}
				jobExists := strings.Contains(catalogs[len(catalogs)-1], "etl."+tc.wantNamespace)
				runs := c.work(false).GetRuns()
				if (len(runs) == 1) != jobExists || (jobExists && runs[0].GetJob() != "etl") {
					t.Errorf("an older scaler gets %v", runs)
				}
				run, err := c.edge.GetRun(t.Context(), connect.NewRequest(&wire.GetJobRunRequest{
					Id:         runID,
					Job:        tc.target,
					CallerKind: wire.CallerKind_CALLER_KIND_OUTSIDE,
				}))
				if err != nil || (run.Msg.GetRun() != nil) != jobExists {
					t.Errorf("an external caller reads the run: %v, %v", run, err)
				}
				firedID := newID()
				c.change(c.scaler, &wire.JobChange{Change: &wire.JobChange_Fire{Fire: &wire.JobFire{
					Epoch:         1,
					Schedule:      scheduleID,
					InstantUnixMs: time.Now().Add(time.Hour).UnixMilli(),
					Run:           &wire.JobSubmit{Id: firedID},
				}}})
				if got := c.namespaceOfRun(firedID); (got != "") != jobExists || (jobExists && got != tc.wantNamespace) {
					t.Errorf("the schedule fired in namespace %q, want %q if the job exists (%t), or else none",
						got, tc.wantNamespace, jobExists)
				}
				for _, name := range []string{"etl.other", "etl." + tc.wantNamespace} {
					for _, change := range []*wire.JobChange{
						{Change: &wire.JobChange_Cancel{Cancel: &wire.JobCancel{Id: runID, Job: name}}},
						{Change: &wire.JobChange_Drop{Drop: &wire.JobDrop{Id: scheduleID, Job: name}}},
					} {
						if got := c.change(c.edge, change); (got == wire.Code_CODE_OK) == (name == "etl.other") {
							t.Errorf("change %v = %v, want CODE_OK only for a job in namespace %q",
								change, got, tc.wantNamespace)
						}
					}
				}
			})
		})
	}
}

// checkListedJobs checks that every job has its configured schedule, and that only etl in the given namespace has a run
// and another schedule. It returns the jobs' names.
func (c jobClients) checkListedJobs(namespace string) string {
	var names []string
	for _, status := range c.listJobs(&wire.ListJobsRequest{}).GetJobs() {
		name := status.GetJob().GetName()
		names = append(names, name)
		added := 0
		if job.QualifiedName(name, status.GetJob().GetNamespace()) == "etl."+namespace {
			added = 1
		}
		runs, err := c.edge.ListRuns(c.t.Context(), connect.NewRequest(&wire.ListJobRunsRequest{Job: name}))
		c.must(err)
		schedules, err := c.edge.ListSchedules(c.t.Context(), connect.NewRequest(&wire.ListJobSchedulesRequest{
			Job:        name,
			CallerKind: wire.CallerKind_CALLER_KIND_KEY,
		}))
		c.must(err)
		if len(status.GetSchedules()) != 1+added || len(runs.Msg.GetRuns()) != added ||
			len(schedules.Msg.GetSchedules()) != added {
			c.t.Errorf("%s has the status %v, the runs %v and the schedules %v", name, status, runs.Msg, schedules.Msg)
		}
	}
	return strings.Join(names, " ")
}

// The look-up of a new edge and the plain request of an older one must select the same job.
func TestJobNameResolution(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newJobClients(t)
		c.publish("default.sys all.sys all.dev all.vault two.dev two.vault one.dev db.dev")
		for _, tc := range []struct {
			name, from, want, wantCandidates string
			lacksKey                         bool
		}{
			{name: "all", from: "dev", want: "all.dev"},
			{name: "all", from: "vault", want: "all.vault"},
			{name: "all", from: "other", want: "all.sys"},
			{name: "all", want: "all.sys"},
			{name: "one", want: "one.dev"},
			{name: "db", want: "db.dev"},
			{name: "two", wantCandidates: "two.dev"},
			{name: "two.dev", from: "vault", want: "two.dev"},
			{name: "two.dev", from: "vault", lacksKey: true},
			{name: "two", from: "vault", lacksKey: true, want: "two.vault"},
			{name: "two.vault", from: "dev"},
			{name: "two.vault"},
			{name: "one.sys"},
			{name: "none.sys"},
			{name: "x"},
			{name: "none", want: "default.sys"},
		} {
			r := &wire.ListJobsRequest{
				CallerKind: wire.CallerKind_CALLER_KIND_OUTSIDE,
				Lookup:     &wire.JobLookup{Name: tc.name, CallerNamespaces: strings.Fields(tc.from)},
			}
			if tc.from != "" {
				r.CallerKind = wire.CallerKind_CALLER_KIND_INTERNAL
				r.Neighbor = &wire.JobNeighbor{Namespaces: []string{tc.from}, LockedOut: tc.lacksKey}
			}
			match := c.listJobs(r).GetMatch()
			if match.GetJob() != tc.want || strings.Join(match.GetCandidates(), " ") != tc.wantCandidates {
				t.Errorf("%+v: match = %v, want job %q and candidates %q", tc, match, tc.want, tc.wantCandidates)
			}
			id := newID()
			c.submit(&wire.JobSubmit{Id: id, Job: tc.name, CallerKind: r.GetCallerKind(), Neighbor: r.GetNeighbor()})
			if _, want, _ := strings.Cut(tc.want, "."); c.namespaceOfRun(id) != want {
				t.Errorf("%+v: the run is in %q", tc, c.namespaceOfRun(id))
			}
		}
		untrusted := c.listJobs(&wire.ListJobsRequest{
			CallerKind: wire.CallerKind_CALLER_KIND_KEY,
			Lookup:     &wire.JobLookup{Name: "all", CallerNamespaces: []string{"vault"}},
		}).GetMatch()
		if untrusted.GetJob() != "" || !untrusted.GetHasNamesakes() {
			t.Errorf("an untrusted replica beside a private job matched %v", untrusted)
		}
	})
}

func TestScheduleKeyDoesNotCrossNamespaces(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newJobClients(t)
		c.publish("old:etl.prod")
		key := job.HashIdempotencyKey("etl", "nightly")
		c.putSchedule("etl", newID(), key[:])
		c.publish("etl.dev etl.prod")
		for name, want := range map[string]string{"etl.prod": "etl", "etl.dev": "etl.dev"} {
			match := c.listJobs(&wire.ListJobsRequest{Lookup: &wire.JobLookup{Name: name}}).GetMatch()
			if match.GetKeyName() != want {
				t.Errorf("%s matched %v, want the key name %s", name, match, want)
			}
		}
		c.publish("etl.dev")
		for _, name := range []string{"etl", "etl.dev"} {
			if c.putSchedule(name, newID(), key[:]) == wire.Code_CODE_OK {
				t.Errorf("%s replaced the schedule of another namespace", name)
			}
		}
	})
}
