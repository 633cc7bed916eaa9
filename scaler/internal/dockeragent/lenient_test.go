package dockeragent

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// oddEngine serves containers as JSON text, which the client's own types could not express.
type oddEngine struct {
	mu         sync.Mutex
	containers map[string]oddContainer // by ID, which is also the name
	isDown     bool
}

type oddContainer struct {
	label, port, gateway string
	inspectFails         bool
	inspectHangs         bool
}

func (e *oddEngine) edit(edit func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	edit()
}

func (e *oddEngine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	e.mu.Lock()
	defer e.mu.Unlock()
	const networks = `"NetworkSettings": {"Networks": {"n": {"IPv6Gateway": %q}}}`
	id := path.Base(path.Dir(r.URL.Path))
	switch c, exists := e.containers[id]; {
	case e.isDown:
		http.Error(w, "no engine behind this proxy", http.StatusBadGateway)
	case strings.HasSuffix(r.URL.Path, "/networks"):
		fmt.Fprint(w, `[{"Id": "new", "Name": "n", "IPAM": {"Config": [{"Gateway": "fd00::1/64"}]}}]`)
	case id == "containers":
		var items []string
		for id, c := range e.containers {
			if strings.Contains(r.URL.Query().Get("filters"), c.label) {
				items = append(items, fmt.Sprintf(
					`{"Id": %q, "Names": ["/%[1]s"], "State": "created", "Labels": {%q: "true"}, `+networks+`}`,
					id, c.label, c.gateway))
			}
		}
		fmt.Fprintf(w, "[%s]", strings.Join(items, ","))
	case c.inspectHangs:
		e.mu.Unlock()
		<-r.Context().Done()
		e.mu.Lock()
	case c.inspectFails:
		http.Error(w, "layer does not exist", http.StatusInternalServerError)
	case exists:
		fmt.Fprintf(w, `{"Id": %q, "Name": "/%[1]s", "State": {"Status": "created"},
			"HostConfig": {"Memory": 9007199254740993},
			"Config": {"Image": "app", "Labels": {%q: "true"}, "ExposedPorts": {"80/tcp": {}, %q: {}}}, `+networks+`}`,
			id, c.label, c.port, c.gateway)
	case r.URL.Path != "/_ping":
		http.NotFound(w, r)
	}
}

func newDriverOn(t *testing.T, odd *oddEngine) *Driver {
	t.Helper()
	d := newDriverWithFakeEngine(t, odd.ServeHTTP)
	ctx, cancel := context.WithCancel(t.Context())
	d.rootCtx = ctx
	d.runs.rootCtx = ctx
	t.Cleanup(func() {
		cancel()
		d.wg.Wait()
		d.runs.wg.Wait()
	})
	return d
}

func mustSync(t *testing.T, d *Driver) {
	t.Helper()
	if err := d.syncAll(t.Context(), !d.hasSynced); err != nil {
		t.Fatalf("syncing the functions: %v", err)
	}
	d.wg.Wait()
	if err := d.runs.syncAll(t.Context()); err != nil {
		t.Fatalf("syncing the jobs: %v", err)
	}
}

func publishedJob(d *Driver, name string) wire.LocalJob {
	for _, published := range d.runs.publishedState.Jobs() {
		if published.Name == name {
			return published
		}
	}
	return wire.LocalJob{}
}

func TestPortRangesAndGatewaysWithPrefixAreRead(t *testing.T) {
	t.Parallel()
	d := newDriverOn(t, &oddEngine{containers: map[string]oddContainer{
		"ftp":    {label: labelFunction, port: "21000-21010/tcp", gateway: "fd00::1/64"},
		"report": {label: job.AnnotationJob, port: "1-65535/udp"},
	}})
	mustSync(t, d)
	state := d.publishedState.Workload("ftp")
	const want = "it exposes the ports 80, 21000-21010, and calls go to 21010"
	if len(state.Problems) > 0 || !strings.Contains(fmt.Sprint(state.Warnings), want) {
		t.Errorf("ftp has the problems %q and warnings %q, want only %q", state.Problems, state.Warnings, want)
	}
	if got := d.workloadByContainer["ftp"].containers["ftp"].inspected.HostConfig.Memory; got != 1<<53+1 {
		t.Errorf("Memory = %d, want %d", got, 1<<53+1)
	}
	if got := publishedJob(d, "report"); got.Name == "" || got.IsIgnored {
		t.Errorf("the job report = %+v, want one that can run", got)
	}
	if id, err := d.networkCache.CurrentID(t.Context(), d.engine, "n", "old"); id != "new" {
		t.Errorf("CurrentID() = %q, %v, want new", id, err)
	}
}

func TestUninspectableContainerHarmsNoOther(t *testing.T) {
	t.Parallel()
	odd := &oddEngine{containers: map[string]oddContainer{
		"good":     {label: labelFunction, port: "80/tcp"},
		"garbled":  {label: labelFunction, port: "80/tcp", gateway: "nonsense"},
		"damaged":  {label: labelFunction, port: "80/tcp", inspectFails: true},
		"good-job": {label: job.AnnotationJob, port: "80/tcp"},
		"bad-job":  {label: job.AnnotationJob, port: "ftp/tcp"},
	}}
	d := newDriverOn(t, odd)
	expect := func(when, name string, texts []string, wantsProblem bool) {
		t.Helper()
		isProblem := func(text string) bool { return strings.Contains(text, name+" cannot be inspected") }
		if slices.ContainsFunc(texts, isProblem) != wantsProblem {
			t.Errorf("%s, %s has %q; want a failed inspection among them: %v", when, name, texts, wantsProblem)
		}
	}
	mustSync(t, d)
	for name, wantsProblem := range map[string]bool{"good": false, "garbled": true, "damaged": true} {
		expect("at first", name, d.publishedState.Workload(name).Problems, wantsProblem)
	}
	expect("at first", "bad-job", publishedJob(d, "bad-job").Problems, true)

	odd.edit(func() {
		odd.containers["damaged"] = odd.containers["good"]
		odd.containers["good"] = oddContainer{label: labelFunction, inspectFails: true}
		odd.containers["good-job"] = oddContainer{label: job.AnnotationJob, inspectFails: true}
	})
	mustSync(t, d)
	expect("after its repair", "damaged", d.publishedState.Workload("damaged").Problems, false)
	expect("as a known function", "good", d.publishedState.Workload("good").Problems, false)
	expect("as a known function", "good", d.publishedState.Workload("good").Warnings, true)
	expect("as a known job", "good-job", publishedJob(d, "good-job").Problems, true)

	odd.edit(func() { odd.isDown = true })
	d.refreshContainer(t.Context(), "damaged", false, nil)
	if err := d.runs.loadJobs(t.Context(), []string{"good-job"}); err == nil {
		t.Error("loadJobs() succeeded during an outage, want an error")
	}
	state, published := d.publishedState.Workload("damaged"), publishedJob(d, "good-job")
	if state.Name == "" || len(state.Problems)+len(state.Warnings) > 0 || published.Name == "" || published.IsIgnored {
		t.Errorf("during an outage, the function is %+v and the job %+v, want both unchanged", state, published)
	}
}

func TestHangingInspectionDoesNotStallRepeatedSyncs(t *testing.T) {
	t.Parallel()
	odd := &oddEngine{containers: map[string]oddContainer{
		"app":    {label: labelFunction, port: "80/tcp"},
		"report": {label: job.AnnotationJob, inspectFails: true},
	}}
	d := newDriverOn(t, odd)
	mustSync(t, d)
	odd.edit(func() {
		odd.containers["app"] = oddContainer{label: labelFunction, inspectHangs: true}
		odd.containers["report"] = oddContainer{label: job.AnnotationJob, inspectHangs: true}
	})
	startedAt := time.Now()
	if err := d.syncAll(t.Context(), false); err != nil {
		t.Errorf("syncing the functions: %v", err)
	}
	if err := d.runs.syncAll(t.Context()); err != nil {
		t.Errorf("syncing the jobs: %v", err)
	}
	if took := time.Since(startedAt); took >= engine.StartTimeout {
		t.Errorf("the syncs took %v, want less than the timeout of one inspection", took)
	}
}

func TestUninspectableRunFailsNoSync(t *testing.T) {
	t.Parallel()
	d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case path.Base(path.Dir(r.URL.Path)) == "containers":
			fmt.Fprintf(w, `[{"Id": "run", "Names": ["/run"], "Labels": {%q: "true", %q: "1", %q: "report"}}]`,
				job.AnnotationJob, labelRunID, labelJobName)
		case r.URL.Path != "/_ping":
			http.Error(w, "layer does not exist", http.StatusInternalServerError)
		}
	})
	d.runs.rootCtx = t.Context()
	d.runs.nameJobs = func(_ context.Context, found []*jobTemplate) ([]*jobTemplate, error) { return found, nil }
	t.Cleanup(d.runs.wg.Wait)
	if err := d.runs.syncAll(t.Context()); err != nil {
		t.Fatalf("syncing the jobs: %v", err)
	}
	const want = "run cannot be inspected"
	if got := d.runs.publishedState.Run("run"); got.State != wire.LocalRunPending || !strings.Contains(got.Detail, want) {
		t.Errorf("the run = %+v, want one that is pending with %q", got, want)
	}
}
