package dockeragent

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
)

func TestFullSyncSkipsOnlyUnchangedSleepingContainers(t *testing.T) {
	t.Parallel()
	type listEntry = container.Summary
	for name, test := range map[string]struct {
		modify                  func(*listEntry, *containerInfo)
		isFirstSyncOfConnection bool
		wantInspected           []string
	}{
		"nothing changed":  {func(*listEntry, *containerInfo) {}, false, nil},
		"a new connection": {func(*listEntry, *containerInfo) {}, true, []string{"shop"}},
		"started": {func(e *listEntry, _ *containerInfo) {
			e.State = container.StateRunning
		}, false, []string{"shop"}},
		"renamed":  {func(e *listEntry, _ *containerInfo) { e.Names = []string{"/store"} }, false, []string{"shop"}},
		"replaced": {func(e *listEntry, _ *containerInfo) { e.ID = "other" }, false, []string{"other", "shop"}},
		"replaced in another namespace": {func(e *listEntry, _ *containerInfo) {
			e.ID = "other"
			e.Labels = map[string]string{label.Namespace: "staging"}
		}, false, []string{"shop"}},
		"left its network": {func(e *listEntry, _ *containerInfo) {
			clear(e.NetworkSettings.Networks)
		}, false, []string{"shop"}},
		"networks unknown": {func(e *listEntry, _ *containerInfo) { e.NetworkSettings = nil }, false, []string{"shop"}},
		"is misconfigured": {func(_ *listEntry, info *containerInfo) {
			info.problems = []string{"no port"}
		}, false, []string{"shop"}},
	} {
		networks := func() map[string]*network.EndpointSettings {
			return map[string]*network.EndpointSettings{"front": {}}
		}
		d, info := newInertDriver(t), exitedContainer("shop")
		info.namespace, info.inspected.NetworkSettings.Networks = d.opts.Namespace, networks()
		listed := listEntry{
			ID:              "shop",
			Names:           []string{"/shop"},
			State:           container.StateExited,
			NetworkSettings: &container.NetworkSettingsSummary{Networks: networks()},
		}
		test.modify(&listed, info)
		d.mu.Lock()
		d.updateContainer("shop", info, true)
		got := d.inventory.containersToInspect([]listEntry{listed}, test.isFirstSyncOfConnection)
		d.mu.Unlock()
		if !slices.Equal(got, test.wantInspected) {
			t.Errorf("%s: %q are inspected, want %q", name, got, test.wantInspected)
		}
	}
}
