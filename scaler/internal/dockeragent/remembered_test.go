package dockeragent

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
)

// appContainer returns a container of the service app in the project wiki. A later generation is newer.
func appContainer(generation int, dependsOn string, isReplacement bool) *container.InspectResponse {
	c := containerOnNetwork("wiki", "app", "proxy")
	c.ID += strings.Repeat("+", generation)
	c.Created = time.Unix(1e9+int64(generation), 0).Format(time.RFC3339)
	c.Config.Labels[compose.LabelDependsOn] = dependsOn
	if isReplacement {
		c.Config.Labels[compose.LabelReplaces] = "app-1"
	}
	return c
}

func observeRemoval(d *Driver, c *container.InspectResponse) {
	d.updateService(c.ID, nil)
	d.updateContainer(c.ID, nil, true)
	d.republishAll()
}

func describeDependencies(d *Driver) string {
	state := d.publishedState.Workload("app")
	return state.Annotations[function.AnnotationDependsOn] + "|" + strings.Join(state.RememberedDependsOn, ",")
}

func TestReplacementWithEmptyLabelKeepsDependencies(t *testing.T) {
	t.Parallel()
	optedOut := appContainer(1, "", true)
	optedOut.Config.Labels[function.AnnotationDependsOn] = ""
	for name, c := range map[string]struct {
		next *container.InspectResponse
		want string // the dependencies, and those that are remembered
	}{
		"up --no-deps":   {appContainer(1, "", true), "db|db"},
		"the same entry": {appContainer(1, "db:service_healthy:false", true), "db|"},
		"another entry":  {appContainer(1, "cache:service_started:false", true), "cache|"},
		"down and up":    {appContainer(1, "", false), "|"},
		"an empty label": {optedOut, "|"},
	} {
		for _, order := range []string{"new first", "old first", "while the agent is down"} {
			old := appContainer(0, "db:service_healthy:false", false)
			db, cache := containerOnNetwork("wiki", "db", "own"), containerOnNetwork("wiki", "cache", "own")
			d := newInertDriverIn(t, t.TempDir())
			observe(d, db, cache, old)
			switch order {
			case "new first":
				observe(d, c.next)
				observeRemoval(d, old)
			case "old first":
				observeRemoval(d, old)
				observe(d, c.next)
			default:
				d.saveState(time.Now())
				dir := d.opts.StateDir
				d = newInertDriverIn(t, dir)
				d.loadState()
				d.saveState(time.Now()) // it may exit before it has reached the engine
				observe(d, db, cache, c.next)
			}
			if got := describeDependencies(d); got != c.want {
				t.Errorf("%s, %s: got %q, want %q", name, order, got, c.want)
			}
		}
	}
}

func TestRemovedServiceLeavesStateFile(t *testing.T) {
	t.Parallel()
	d := newInertDriver(t)
	app := appContainer(0, "db:service_started:false", false)
	observe(d, app)
	d.saveState(time.Now())
	if saved := d.deployments.Memory().DependsOn; saved[compose.KeyOf(app.Config.Labels)] == "" {
		t.Errorf("with a container: %v", saved)
	}
	observeRemoval(d, app)
	d.saveState(time.Now())
	if saved := d.deployments.Memory().DependsOn; len(saved) > 0 {
		t.Errorf("without a container: %v", saved)
	}
}

func TestRememberedEntryOfOtherServiceKeepsPrivateDatabaseAwake(t *testing.T) {
	t.Parallel()
	old, next := appContainer(0, "db:service_started:false", false), appContainer(1, "", true)
	delete(old.Config.Labels, label.Function)
	delete(next.Config.Labels, label.Function)
	d := newInertDriver(t)
	observe(d, containerOnNetwork("wiki", "db", "own"), old, next)
	observeRemoval(d, old)
	if reason := d.publishedState.Workload("db").NoScaleDownReason; !strings.Contains(reason, "running service app") {
		t.Errorf("the reason is %q", reason)
	}
}

func TestReplacementThatOnlyLacksEntriesKeepsThem(t *testing.T) {
	t.Parallel()
	const api, cache, db = "api" + awaitsStart, "cache" + awaitsStart, "db" + awaitsStart
	for name, c := range map[string]struct {
		labels []string // of successive replacements
		want   string   // the dependencies, and those that are remembered
	}{
		"up --no-deps app api":   {[]string{api}, "api,cache|cache"},
		"after up --no-deps app": {[]string{"", api}, "api,cache|cache"},
		"with the other service": {[]string{api, cache}, "api,cache|api"},
		"a plain up afterwards":  {[]string{api, cache + "," + api}, "api,cache|"},
		"an added entry":         {[]string{api, api + "," + db}, "api,db|"},
	} {
		d := newInertDriverIn(t, t.TempDir())
		app := appContainer(0, api+","+cache, false)
		others := []*container.InspectResponse{
			containerOnNetwork("wiki", "api", "own"),
			containerOnNetwork("wiki", "cache", "own"),
			containerOnNetwork("wiki", "db", "own"),
		}
		observe(d, append(others, app)...)
		for i, label := range c.labels {
			next := appContainer(i+1, label, true)
			observe(d, next)
			observeRemoval(d, app)
			app = next
		}
		if got := describeDependencies(d); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		d.saveState(time.Now())
		restarted := newInertDriverIn(t, d.opts.StateDir)
		restarted.loadState()
		observe(restarted, append(others, app)...)
		if got := describeDependencies(restarted); got != c.want {
			t.Errorf("%s, after a restart: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRememberedEntryGivesWayToReversedOne(t *testing.T) {
	t.Parallel()
	old := appContainer(0, "db"+awaitsStart+",worker"+awaitsStart, false)
	worker := containerOnNetwork("wiki", "worker", "own")
	worker.Config.Labels[compose.LabelDependsOn] = "app" + awaitsStart
	d := newInertDriver(t)
	observe(d, containerOnNetwork("wiki", "db", "own"), old, appContainer(1, "db"+awaitsStart, true), worker)
	observeRemoval(d, old)
	if got, want := describeDependencies(d), "db|"; got != want {
		t.Errorf("dependencies of app = %q, want %q", got, want)
	}
}

// The agent of 5a1969cd wrote this file on a real engine.
func TestStateFileOfEarlierReleaseOpensWhole(t *testing.T) {
	t.Parallel()
	d := newInertDriverIn(t, "testdata/state-5a1969cd")
	d.loadState()
	causes, startTimes := d.inventory.restoredStopCauses, d.stateFile.startTimes
	if len(causes) != 1 || len(startTimes) != 1 {
		t.Errorf("loaded causes and start times = %v, %v, want one server", causes, startTimes)
	}
	got := d.deployments.Memory().DependsOn[compose.Key{Project: "p", Service: "web"}]
	if want := "migrate" + awaitsCompletion; got != want {
		t.Errorf("depends_on of p/web = %q, want %q", got, want)
	}
}

// The agent of 14738631 wrote this directory on a real engine, with every field of stopped.json.
func TestStateDirectoryOfLastReleaseOpensWhole(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/state-14738631")); err != nil {
		t.Fatal(err)
	}
	d := must[*Driver](t)(New(Options{
		Host:     "unix://" + dir + "/no-engine",
		StateDir: dir,
		Log:      slog.New(slog.DiscardHandler),
	}))
	d.loadState()
	loaded := savedState{
		ServerStartTimes: d.stateFile.startTimes,
		Memory:           d.deployments.Memory(),
		FormerNames:      d.inventory.renames.formerNames(),
	}
	for id, cause := range d.inventory.restoredStopCauses {
		if cause == plan.CauseStoppedByUser {
			loaded.StoppedByUser = append(loaded.StoppedByUser, id)
		}
		if cause == plan.CauseCompleted {
			loaded.Finished = append(loaded.Finished, id)
		}
	}
	want := must[[]byte](t)(os.ReadFile(filepath.Join(dir, stateFileName)))
	if got := must[[]byte](t)(json.Marshal(loaded)); !bytes.Equal(got, want) {
		t.Errorf("loaded state = %s, want %s", got, want)
	}
	if len(d.naming.registry) != 4 {
		t.Errorf("loaded names = %v, want 4", d.naming.registry)
	}
}
