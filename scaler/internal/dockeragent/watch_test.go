package dockeragent

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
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

// The engine does not answer the question for a path while its network share is silent.
func TestFirstSyncDoesNotWaitForSilentShare(t *testing.T) {
	t.Parallel()
	media := containerOnNetwork("home", "media", "bridge")
	media.State.Status = container.StateExited
	media.Mounts = []container.MountPoint{{Type: mount.TypeBind, Source: "/mnt/nas/media", RW: true}}
	hasSynced := make(chan struct{})
	d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		var response any
		switch path := r.URL.Path; {
		case strings.HasSuffix(path, "/version"):
			response = map[string]any{"Os": "linux", "Components": []any{map[string]any{"Name": "Engine"}}}
		case strings.HasSuffix(path, "/containers/json"):
			response = []container.Summary{{ID: media.ID, Labels: media.Config.Labels}}
		case strings.HasSuffix(path, "/json"):
			response = media
		case strings.HasSuffix(path, "/containers/create"):
			<-hasSynced
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusBadRequest)
			response = map[string]string{"message": "bind source path does not exist: /mnt/nas/media"}
		}
		_ = json.NewEncoder(w).Encode(response) // the agent may have stopped waiting
	})
	d.rootCtx = t.Context()
	if err := errors.Join(d.engine.DetectPodman(t.Context()), d.syncAll(t.Context(), true)); err != nil {
		t.Errorf("the first sync failed: %v", err)
	}
	close(hasSynced)
	d.wg.Wait()
	if got, want := d.publishedState.Workload("media").MissingPath, "/mnt/nas/media"; got != want {
		t.Errorf("MissingPath after the share has responded = %q, want %q", got, want)
	}
}
