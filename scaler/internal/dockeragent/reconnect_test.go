package dockeragent

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestReconnectionKeepsAliasesAndFixedAddress(t *testing.T) {
	env := newEngineEnv(t)
	docker := env.engine.API()
	createNetwork := func(subnet string) {
		must[client.NetworkCreateResult](t)(docker.NetworkCreate(t.Context(), env.namespace, client.NetworkCreateOptions{
			IPAM: &network.IPAM{Config: []network.IPAMConfig{{Subnet: netip.MustParsePrefix(subnet)}}},
		}))
	}
	removeNetwork := func() {
		must[client.NetworkRemoveResult](t)(
			docker.NetworkRemove(context.Background(), env.namespace, client.NetworkRemoveOptions{}))
	}
	createNetwork("10.231.7.0/24")
	id := env.createFunction("web", nil, nil)
	t.Cleanup(func() {
		_ = env.engine.RemoveContainer(context.Background(), id)
		removeNetwork()
	})
	address := netip.MustParseAddr("10.231.7.77")
	must[client.NetworkConnectResult](t)(docker.NetworkConnect(t.Context(), env.namespace, client.NetworkConnectOptions{
		Container: id,
		EndpointConfig: &network.EndpointSettings{
			Aliases:    []string{"www"},
			IPAMConfig: &network.EndpointIPAMConfig{IPv4Address: address},
		},
	}))
	must[client.ContainerStartResult](t)(docker.ContainerStart(t.Context(), id, client.ContainerStartOptions{}))
	must[client.ContainerStopResult](t)(docker.ContainerStop(t.Context(), id, client.ContainerStopOptions{}))

	stopAgent := env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)
	awaitProblem := func(text string) {
		recorder.WaitForWorkload(t, "web", "the problem "+text, func(w orchestrator.Workload) bool {
			return len(w.SetupErrors) == min(len(text), 1) && strings.Contains(strings.Join(w.SetupErrors, ""), text)
		})
	}
	awaitProblem("")
	removeNetwork()
	awaitProblem("docker network create " + env.namespace + " --subnet")
	createNetwork("10.231.8.0/24")
	// The address does not fit. Depending on its version, Docker refuses it now or at the next start.
	recorder.WaitForWorkload(t, "web", "an attempt to reconnect", func(w orchestrator.Workload) bool {
		return len(w.SetupErrors) == 0 || strings.Contains(w.SetupErrors[0], "could not reconnect it")
	})

	stopAgent() // the next one has nothing but the container to go by
	removeNetwork()
	createNetwork("10.231.7.0/24")
	env.startAgent()
	<-env.driver.initialSyncDone
	must[wire.LocalScaled](t)(env.driver.Wake(wire.LocalWake{Function: "web"}))
	recorder.WaitForWorkload(t, "web", "a ready replica", hasReadyReplicas(1))
	endpoint := env.inspect(id).NetworkSettings.Networks[env.namespace]
	if endpoint.IPAddress != address {
		t.Errorf("address after reconnecting = %v, want %v", endpoint.IPAddress, address)
	}
	if !slices.Contains(endpoint.Aliases, "www") {
		t.Errorf("aliases after reconnecting = %q, want www among them", endpoint.Aliases)
	}
}
