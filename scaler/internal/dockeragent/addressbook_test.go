package dockeragent

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/shared/function"
)

var contestedHosts = []string{"example.com/notes", "notes.example.com"}

// addSite adds the sleeping service app of a project, which claims contestedHosts and the port 6379.
func addSite(d *Driver, project string) {
	info := exitedContainer(project + "-app")
	info.labels[function.AnnotationHost] = strings.Join(contestedHosts, ",")
	info.labels[function.AnnotationListen] = "6379"
	info = newContainerInfo(info.inspected, nil, nil)
	info.project = project
	info.functionName = "app"
	info.createdAt = time.Now()
	d.applyInspection(info.state.ID, info, true, nil)
}

// startWithSites returns an agent that has found the sites of projects, oldest first.
func startWithSites(t *testing.T, stateDir string, projects ...string) *Driver {
	t.Helper()
	d := newInertDriverIn(t, stateDir)
	for _, project := range projects {
		addSite(d, project)
	}
	d.nameInitialWorkloads()
	d.hasSynced = true
	return d
}

// expectRefusals checks that the function is refused all its addresses for a reason, or none if reason is empty.
func expectRefusals(t *testing.T, d *Driver, name, reason string) {
	t.Helper()
	state := d.publishedState.Workload(name)
	if state.Name == "" {
		t.Fatalf("%s is not published", name)
	}
	reasons := slices.AppendSeq(slices.Collect(maps.Values(state.RefusedHosts)), maps.Values(state.RefusedPorts))
	wantCount := len(contestedHosts) + 1
	if reason == "" {
		wantCount = 0
	}
	isOtherReason := func(r string) bool { return !strings.Contains(r, reason) }
	if len(reasons) != wantCount || slices.ContainsFunc(reasons, isOtherReason) {
		t.Errorf("refusals of %s = %q, want %d with %q", name, reasons, wantCount, reason)
	}
}

func TestAbsentOwnerKeepsItsAddressesAcrossRestarts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := startWithSites(t, dir, "notes", "copy")
	expectRefusals(t, d, "app", "")
	expectRefusals(t, d, "app.copy", "it belongs to app,")
	d.applyInspection("notes-app", nil, false, nil)
	for _, d := range []*Driver{d, startWithSites(t, dir, "copy")} {
		expectRefusals(t, d, "app.copy", "passes only to a running container")
		if got := d.publisher.vacantHosts; !slices.Equal(got, contestedHosts) {
			t.Errorf("vacant hosts = %q, want %q", got, contestedHosts)
		}
		addSite(d, "notes")
		expectRefusals(t, d, "app", "")
		if got := d.publisher.vacantHosts; len(got) > 0 {
			t.Errorf("vacant hosts after the owner's return = %q, want none", got)
		}
	}
}

func TestHostIsVacantOnlyForTheReturnPeriod(t *testing.T) {
	t.Parallel()
	d := startWithSites(t, "", "notes")
	d.applyInspection("notes-app", nil, false, nil)
	for absence, want := range map[time.Duration]int{names.ReturnPeriod - time.Minute: 2, names.ReturnPeriod + time.Minute: 0} {
		if got := d.addressBook.findVacantHosts(time.Now().Add(absence), nil); len(got) != want {
			t.Errorf("vacant hosts after %v = %q, want %d", absence, got, want)
		}
	}
}

// SlimFaas 1c472de12 wrote this file on a real engine. The project copy is older, and has the short name.
func TestOwnersInNamesFileAreKept(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/state-1c472de12")); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		d := startWithSites(t, dir, "copy", "notes")
		expectRefusals(t, d, "app.notes", "")
		expectRefusals(t, d, "app", "it belongs to app.notes,")
	}
}

func TestDamagedOwnersFileIsAnError(t *testing.T) {
	t.Parallel()
	d := newInertDriverIn(t, t.TempDir())
	if err := os.WriteFile(filepath.Join(d.opts.StateDir, ownersFileName), []byte(`{"a.test": [`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := New(d.opts); err == nil || !strings.Contains(err.Error(), "restore the file") {
		t.Errorf("New() = %v, want an error that says to restore the file", err)
	}
}

// The agent of 28d79283 wrote this file on a real engine.
func TestNamesFileWithoutOwnersOpensWhole(t *testing.T) {
	t.Parallel()
	d := newInertDriverIn(t, "testdata/state-28d79283")
	want := must[[]byte](t)(os.ReadFile(filepath.Join(d.opts.StateDir, namesFileName)))
	if got := must[[]byte](t)(json.Marshal(d.naming.registry.Entries())); !bytes.Equal(got, want) {
		t.Errorf("loaded names = %s, want %s", got, want)
	}
}
