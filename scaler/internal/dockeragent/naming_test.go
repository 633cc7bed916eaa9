package dockeragent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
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
		d := newInertDriverIn(t, dir)
		for _, project := range projects {
			addSleepingService(d, project, "app", compose.LabelWorkingDir, "/my apps", compose.LabelConfigFiles, "/my apps/a.yml,/b.yml")
		}
		d.nameInitialWorkloads()
		d.naming.save()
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
	entry := d.naming.registry[workloadKey{"blog", "app"}.service()]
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

func TestUnownedNameGoesToOwnProjectAndThenToOldestContainer(t *testing.T) {
	t.Parallel()
	for ownProject, want := range map[string]string{"": "older", "newer": "newer"} {
		d := newInertDriver(t)
		d.own.discovered.project = ownProject
		addSleepingService(d, "newer", "app")
		addSleepingService(d, "older", "app")
		d.inventory.workloadByContainer["older-app"].primaryContainer().createdAt = time.Unix(1, 0)
		d.inventory.workloadByContainer["newer-app"].primaryContainer().createdAt = time.Unix(2, 0)
		d.nameInitialWorkloads()
		if got := d.publishedState.Workload("app").Project; got != want {
			t.Errorf("with the own project %q, app belongs to %s, want %s", ownProject, got, want)
		}
	}
}

func TestUnreadableNamesFileIsNotTakenForDamaged(t *testing.T) {
	t.Parallel()
	got := stateFileRemedy(&os.PathError{Op: "open", Err: os.ErrPermission}, "short names")
	if !strings.Contains(got, "owner") || strings.Contains(got, "delete") {
		t.Errorf("got %q, want advice that keeps the names", got)
	}
}
