package dockeragent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
)

// addSleepingService reports the exited container of a Compose service to d, with the ID project-service.
func addSleepingService(d *Driver, project, service string, labelPairs ...string) {
	info := exitedContainer(project + "-" + service)
	info.project = project
	info.functionName = service
	info.labels[compose.LabelService] = service
	for i := 0; i < len(labelPairs); i += 2 {
		info.labels[labelPairs[i]] = labelPairs[i+1]
	}
	d.updateContainer(info.state.ID, info, true)
}

func TestDependenciesPreferTheSameProject(t *testing.T) {
	t.Parallel()
	d := newInertDriver(t)
	d.hasSynced = true
	addSleepingService(d, "wiki", "db")
	addSleepingService(d, "photos", "implicit", compose.LabelDependsOn, "db:service_started:false,cache:service_started")
	addSleepingService(d, "photos", "explicit", function.AnnotationDependsOn, `"db, db.wiki"`)
	addSleepingService(d, "blog", "foreign", function.AnnotationDependsOn, "db")
	addSleepingService(d, "photos", "db", function.AnnotationDependsOn, "db")
	for name, want := range map[string]string{
		"implicit": "db.photos", "explicit": "db.photos,db.wiki", "foreign": "db", "db.photos": "db",
	} {
		if got := d.publishedState.Workload(name).Annotations[function.AnnotationDependsOn]; got != want {
			t.Errorf("%s depends on %q, want %q", name, got, want)
		}
	}
}

func TestFunctionThatVanishesWhileAgentIsDownKeepsItsName(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startWith := func(projects ...string) *Driver {
		d := newInertDriver(t)
		d.opts.StateDir = dir
		if err := d.loadNames(); err != nil {
			t.Fatal(err)
		}
		for _, project := range projects {
			addSleepingService(d, project, "app", compose.LabelWorkingDir, "/my apps", compose.LabelConfigFiles, "/my apps/a.yml,/b.yml")
		}
		d.nameInitialWorkloads()
		d.saveNames()
		return d
	}
	startWith("blog", "photos")
	d := startWith("photos")
	if got := d.publishedState.Workloads(); len(got) != 1 || got[0].Name != "app.photos" || got[0].ClaimedName != "" {
		t.Errorf("published %+v, want only app.photos", got)
	}
	const command = "`cd '/my apps' && docker compose -p blog -f a.yml -f /b.yml up -d app`"
	if got := d.Vanished(); len(got) != 1 || !strings.HasSuffix(got[0].Note, command) {
		t.Errorf("vanished: %+v, want one with %s", got, command)
	}
	entry := d.names[workloadKey{"blog", "app"}.service()]
	entry.GoneAt = entry.GoneAt.Add(-vanishedRetention)
	if got := d.Vanished(); len(got) > 0 {
		t.Errorf("vanished after a day: %+v", got)
	}

	if err := os.WriteFile(filepath.Join(dir, namesFileName), []byte("[{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := New(d.opts); err == nil || !strings.Contains(err.Error(), namesFileName) {
		t.Errorf("with a damaged file: %v", err)
	}
}

func TestOwnerIsInferredAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	for want, sinceOtherStopped := range map[string]time.Duration{"sleeping": -time.Minute, "older": time.Minute} {
		d := newInertDriver(t)
		d.previousAgent.savedAt = time.Now()
		d.savedStartTimes = map[string]time.Time{"sleeping-app": {}}
		addSleepingService(d, "sleeping", "app")
		addSleepingService(d, "older", "app")
		d.workloadByContainer["sleeping-app"].primaryContainer().createdAt = time.Unix(1, 0)
		older := &d.workloadByContainer["older-app"].primaryContainer().state
		older.Status = plan.Running
		older.StartedAt = older.ExitedAt.Add(sinceOtherStopped)
		d.nameInitialWorkloads()
		if got := d.publishedState.Workload("app").Project; got != want {
			t.Errorf("app belongs to %s, want %s", got, want)
		}
	}
}

// Without evidence of sleep, the name goes where a restart of the earlier release would have put it.
func TestUpgradeDoesNotMistakeOtherStopsForSleep(t *testing.T) {
	t.Parallel()
	keepRunning := func(_, newer *containerInfo) { newer.state.Status = plan.Running }
	for name, test := range map[string]struct {
		change           func(older, newer *containerInfo) // at first, older runs and newer has exited with 0
		ownProject, want string
	}{
		"both run":       {change: keepRunning, want: "older"},
		"own project":    {change: keepRunning, ownProject: "newer", want: "newer"},
		"terminated":     {change: func(_, c *containerInfo) { c.state.ExitCode = 143 }, want: "newer"},
		"crashed":        {change: func(_, c *containerInfo) { c.state.ExitCode = 1 }, want: "older"},
		"out of memory":  {change: func(_, c *containerInfo) { c.inspected.State.OOMKilled = true }, want: "older"},
		"paused by user": {change: func(_, c *containerInfo) { c.state.Status = plan.Paused }, want: "older"},
		"paused to sleep": {want: "newer", change: func(_, c *containerInfo) {
			c.state.Status = plan.Paused
			c.labels[function.AnnotationSleepMode] = "pause"
		}},
		"fails when stopped": {want: "newer", change: func(_, c *containerInfo) {
			c.state.ExitCode = 1
			c.state.AlwaysRestarts = true
		}},
		"reboot while the owner sleeps": {want: "older", change: func(older, newer *containerInfo) {
			older.state.Status = plan.Exited
			newer.state.StartedAt = older.state.ExitedAt.Add(time.Hour)
			newer.state.ExitedAt = older.state.ExitedAt.Add(2 * time.Hour)
		}},
	} {
		d := newInertDriver(t)
		d.previousAgent.savedAt = time.Now()
		d.ownProject = test.ownProject
		d.savedStartTimes = map[string]time.Time{"older": {}, "newer": {}}
		older := exitedContainer("older")
		older.state.Status = plan.Running
		newer := exitedContainer("newer")
		newer.createdAt = older.createdAt.Add(time.Second)
		test.change(older, newer)
		for _, info := range []*containerInfo{older, newer} {
			info.project = info.state.ID
			info.functionName = "app"
			d.restoredStopCauses = map[string]plan.StopCause{info.state.ID: plan.CauseUnexplainedServerStop}
			d.updateContainer(info.state.ID, info, true)
		}
		d.nameInitialWorkloads()
		if got := d.publishedState.Workload("app").Project; got != test.want {
			t.Errorf("%s: app belongs to %s, want %s", name, got, test.want)
		}
	}
}

// The container of the project older was created 100 minutes ago and runs. That of newer was created 90 minutes ago,
// and has stopped cleanly. All times are in minutes before now.
func TestUpgradeTellsStoppedDuplicateFromSleepingOwner(t *testing.T) {
	t.Parallel()
	ago := func(minutes int) time.Time { return time.Now().Add(-time.Duration(minutes) * time.Minute) }
	for name, test := range map[string]struct {
		agentStarted, saved, stopped int
		replaces, want               string
	}{
		"lost at the agent's start": {agentStarted: 80, saved: 10, stopped: 50, replaces: "id", want: "older"},
		"stopped for the upgrade":   {agentStarted: 95, saved: 0, stopped: 0, replaces: "id", want: "older"},
		"stopped after the agent":   {agentStarted: 95, saved: 60, stopped: 50, want: "older"},
		"stopped by the agent":      {agentStarted: 95, saved: 10, stopped: 50, want: "newer"},
		"recreated and long asleep": {agentStarted: 95, saved: 60, stopped: 50, replaces: "id", want: "newer"},
	} {
		d := newInertDriver(t)
		d.previousAgent = previousAgent{startedAt: ago(test.agentStarted), savedAt: ago(test.saved)}
		d.savedStartTimes = map[string]time.Time{"older-app": {}, "newer-app": {}}
		addSleepingService(d, "older", "app")
		addSleepingService(d, "newer", "app", compose.LabelReplaces, test.replaces)
		older := d.workloadByContainer["older-app"].primaryContainer()
		older.createdAt = ago(100)
		older.state.Status = plan.Running
		d.updateContainer("older-app", older, true)
		newer := d.workloadByContainer["newer-app"].primaryContainer()
		newer.createdAt = ago(90)
		newer.state.ExitedAt = ago(test.stopped)
		d.nameInitialWorkloads()
		if got := d.publishedState.Workload("app").Project; got != test.want {
			t.Errorf("%s: app belongs to %s, want %s", name, got, test.want)
		}
	}
}

func TestUnreadableNamesFileIsNotTakenForDamaged(t *testing.T) {
	t.Parallel()
	got := namesFileRemedy(&os.PathError{Op: "open", Err: os.ErrPermission})
	if !strings.Contains(got, "owner") || strings.Contains(got, "delete") {
		t.Errorf("got %q, want advice that keeps the names", got)
	}
}
