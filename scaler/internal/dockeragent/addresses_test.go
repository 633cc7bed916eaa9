package dockeragent

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	scalerworkload "github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestAddressesOnSharedNetworksArePublishedUntilExit(t *testing.T) {
	t.Parallel()
	shared := []string{"a", "b"}
	shop := runningContainerFixture()
	shop.NetworkSettings.Networks = map[string]*network.EndpointSettings{
		"a":   {IPAddress: netip.MustParseAddr("10.1.0.5"), GlobalIPv6Address: netip.MustParseAddr("fd00::5")},
		"b":   {IPAddress: netip.MustParseAddr("10.2.0.5")},
		"own": {IPAddress: netip.MustParseAddr("10.3.0.5")},
	}
	const all = "10.1.0.5 fd00::5 10.2.0.5"
	for status, want := range map[container.ContainerState]string{
		container.StateRunning: all, container.StatePaused: all, container.StateRestarting: "", container.StateExited: "",
	} {
		shop.State.Status = status
		w := &workload{containers: map[string]*containerInfo{"shop": newContainerInfo(shop, nil, shared)}}
		replica := w.replicaToWire(plan.Replica{ID: "shop", Phase: plan.Stopping})
		if replica.Addresses != want {
			t.Errorf("%s: a replica has %q, want %q", status, replica.Addresses, want)
		}
	}
}

func TestAddressesFollowNetworkChanges(t *testing.T) {
	env := newEngineEnv(t)
	docker := env.engine.API()
	must[client.NetworkCreateResult](t)(docker.NetworkCreate(t.Context(), env.namespace, client.NetworkCreateOptions{}))
	t.Cleanup(func() {
		_, _ = docker.NetworkRemove(context.Background(), env.namespace, client.NetworkRemoveOptions{})
	})
	id := env.createFunction("web", nil, nil)
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)
	hasAddresses := func(n int) func(orchestrator.Workload) bool {
		return func(w orchestrator.Workload) bool {
			return hasReadyReplicas(1)(w) && len(w.Replicas[0].Identity.Addresses) == n
		}
	}
	mustWake(t, scaler, "web")
	recorder.WaitForWorkload(t, "web", "to have an address", hasAddresses(1))
	must[client.NetworkConnectResult](t)(
		docker.NetworkConnect(t.Context(), env.namespace, client.NetworkConnectOptions{Container: id}))
	recorder.WaitForWorkload(t, "web", "to gain an address", hasAddresses(2))
	must[client.NetworkDisconnectResult](t)(
		docker.NetworkDisconnect(t.Context(), env.namespace, client.NetworkDisconnectOptions{Container: id}))
	recorder.WaitForWorkload(t, "web", "to lose an address", hasAddresses(1))
}

func TestOrphanedCloneKeepsItsAddressUntilExit(t *testing.T) {
	env := newEngineEnv(t)
	labels := map[string]string{"SlimFaas/ReplicasAtStart": "2", "SlimFaas/DefaultTrust": "Untrusted"}
	id := env.createFunction("web", labels, func(config *container.Config, _ *container.HostConfig) {
		config.StopSignal = "SIGWINCH" // which it ignores
		config.StopTimeout = new(600)
	})
	env.startAgent()
	scaler, relay := env.connectScaler()
	workloads := scalerworkload.New(time.Now, slog.New(slog.DiscardHandler))
	var watch sync.WaitGroup
	watch.Go(func() { _ = scaler.Watch(t.Context(), workloads) })
	t.Cleanup(watch.Wait)
	mustWake(t, scaler, "web")
	testkit.Eventually(t, time.Minute, "two replicas are ready", func() bool {
		web := workloads.Snapshot().Functions["web"]
		return web != nil && web.ReadyReplicas() == 2
	})
	remove := func(id string) {
		must[client.ContainerRemoveResult](t)(
			env.engine.API().ContainerRemove(t.Context(), id, client.ContainerRemoveOptions{Force: true}))
	}
	onlyCloneRemains := func() bool {
		snapshot := workloads.Snapshot()
		web := snapshot.Deleted["Deployment/web"]
		return len(snapshot.Functions) == 0 && web != nil && web.Spec.DefaultTrust == function.Untrusted &&
			web.Namespace == env.namespace && len(web.Replicas) == 1 && !web.Replicas[0].Identity.IsEmpty()
	}
	remove(id)
	testkit.Eventually(t, time.Minute, "only the clone remains", onlyCloneRemains)
	generation := workloads.Snapshot().WatchGeneration
	relay.Cut(0)
	testkit.Eventually(t, time.Minute, "a new watch has the clone", func() bool {
		return workloads.Snapshot().WatchGeneration > generation && onlyCloneRemains()
	})
	remove(env.cloneIDs()[0])
	testkit.Eventually(t, time.Minute, "the clone is gone", func() bool { return len(workloads.Snapshot().Deleted) == 0 })
}
