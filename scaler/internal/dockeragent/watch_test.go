package dockeragent

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
)

func TestFullSyncSkipsOnlyUnchangedSleepingContainers(t *testing.T) {
	t.Parallel()
	type entry = container.Summary
	for name, test := range map[string]struct {
		change        func(*entry, *containerInfo)
		afterConnect  bool
		wantInspected []string
	}{
		"nothing changed":  {func(*entry, *containerInfo) {}, false, nil},
		"a new connection": {func(*entry, *containerInfo) {}, true, []string{"shop"}},
		"started":          {func(e *entry, _ *containerInfo) { e.State = container.StateRunning }, false, []string{"shop"}},
		"renamed":          {func(e *entry, _ *containerInfo) { e.Names = []string{"/store"} }, false, []string{"shop"}},
		"replaced":         {func(e *entry, _ *containerInfo) { e.ID = "other" }, false, []string{"other", "shop"}},
		"disconnected":     {func(e *entry, _ *containerInfo) { clear(e.NetworkSettings.Networks) }, false, []string{"shop"}},
		"networks unknown": {func(e *entry, _ *containerInfo) { e.NetworkSettings = nil }, false, []string{"shop"}},
		"broken":           {func(_ *entry, f *containerInfo) { f.problems = []string{"no port"} }, false, []string{"shop"}},
	} {
		networks := func() map[string]*network.EndpointSettings {
			return map[string]*network.EndpointSettings{"front": {}}
		}
		d, known := newInertDriver(t), exitedContainer("shop")
		known.namespace, known.inspected.NetworkSettings.Networks = d.opts.Namespace, networks()
		listed := entry{
			ID: "shop", Names: []string{"/shop"}, State: container.StateExited,
			NetworkSettings: &container.NetworkSettingsSummary{Networks: networks()},
		}
		test.change(&listed, known)
		d.mu.Lock()
		d.updateContainer("shop", known, true)
		got := d.containersToInspect([]entry{listed}, test.afterConnect)
		d.mu.Unlock()
		if !slices.Equal(got, test.wantInspected) {
			t.Errorf("%s: %q are inspected, want %q", name, got, test.wantInspected)
		}
	}
}
