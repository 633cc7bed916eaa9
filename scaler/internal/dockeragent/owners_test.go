package dockeragent

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestOwnersOutlastTheAgent(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func() *Driver {
		d := newInertDriver(t)
		d.opts.StateDir = dir
		if err := d.loadNames(); err != nil {
			t.Fatal(err)
		}
		addSleepingService(d, "blog", "app")
		addSleepingService(d, "photos", "app")
		d.nameInitialWorkloads()
		return d
	}
	const host = "example.com/photos"
	d := start()
	for _, owner := range []string{"app", "app.photos"} {
		d.saveOwners(wire.LocalOwners{Hosts: map[string]string{host: owner}, Ports: map[int]string{6379: owner}})
	}
	for name, d := range map[string]*Driver{"before a restart": d, "after a restart": start()} {
		owner := d.publishedState.Workload("app.photos")
		if !slices.Equal(owner.OwnedHosts, []string{host}) {
			t.Errorf("%s: hosts of the owner = %q, want %s", name, owner.OwnedHosts, host)
		}
		if !slices.Equal(owner.OwnedPorts, []int{6379}) {
			t.Errorf("%s: ports of the owner = %v, want 6379", name, owner.OwnedPorts)
		}
		if got := d.publishedState.Workload("app").OwnedHosts; len(got) > 0 {
			t.Errorf("%s: hosts of the former owner = %q, want none", name, got)
		}
	}
}

// The agent of 28d79283 wrote this file on a real engine.
func TestNamesFileWithoutOwnersOpensWhole(t *testing.T) {
	t.Parallel()
	d := newInertDriver(t)
	d.opts.StateDir = "testdata/state-28d79283"
	if err := d.loadNames(); err != nil {
		t.Fatal(err)
	}
	want := must[[]byte](t)(os.ReadFile(filepath.Join(d.opts.StateDir, namesFileName)))
	if got := must[[]byte](t)(json.Marshal(d.names.Entries())); !bytes.Equal(got, want) {
		t.Errorf("loaded names = %s, want %s", got, want)
	}
}
