package dockeragent

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
)

// localNetworkIDLength tells a local network from a Swarm network, which a node lists only while it is in use there.
const localNetworkIDLength = 64

// reconnect connects a stopped container to the networks that have replaced its own, and returns the problems that
// remain. Docker lets a network be removed while its containers are stopped, and then looks for it by ID.
//
// It never disconnects: Docker replaces the endpoint of a vanished network in one step, so an interruption cannot lose
// the aliases or the fixed address.
func (in *inspector) reconnect(ctx context.Context, info *containerInfo) (problems []string) {
	if !info.isStopped() || in.engine.IsPodman() { // Podman refers to networks by name
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, engine.RequestTimeout)
	defer cancel()
	endpoints := info.inspected.NetworkSettings.Networks
	for _, name := range slices.Sorted(maps.Keys(endpoints)) {
		old := endpoints[name]
		if !container.NetworkMode(name).IsUserDefined() || len(old.NetworkID) != localNetworkIDLength {
			continue
		}
		switch id, err := in.networkCache.CurrentID(ctx, in.engine, name, old.NetworkID); {
		case err != nil: // a socket proxy may forbid the request, and the container probably starts anyway
			in.log.Debug("networks not checked", "container", info.state.Name, "err", err)
		case id == "":
			problems = append(problems, info.missingNetworkProblem(name))
		case id != old.NetworkID:
			if err := in.engine.ConnectLike(ctx, info.state.ID, id, old); err != nil {
				problems = append(problems, fmt.Sprintf("its network %s was recreated, and Docker could not reconnect it: %v; "+
					"correct that, or %s", name, err, info.recreateAdvice()))
				continue
			}
			in.log.Info("container reconnected to a recreated network", "container", info.state.Name, "network", name)
		}
	}
	return problems
}

// missingNetworkProblem names the command that restores a network. Compose refuses to use one of its own networks if
// something else has created it.
func (info *containerInfo) missingNetworkProblem(name string) string {
	problem := "its network " + name + " no longer exists; "
	if info.project != "" && strings.HasPrefix(name, info.project+"_") {
		return problem + info.lostNetworkAdvice()
	}
	command := "docker network create " + name
	if fixed := info.inspected.NetworkSettings.Networks[name].IPAMConfig; fixed != nil && fixed.IPv4Address.IsValid() {
		command += " --subnet SUBNET (which must contain " + fixed.IPv4Address.String() + ")"
	}
	return problem + "start the Compose project that defines it, or if there is none, run: " + command
}

// lostNetworkAdvice covers the whole project, because its other stopped containers, such as a migration's, have lost
// the network too, and would make each later `up` fail.
func (info *containerInfo) lostNetworkAdvice() string {
	if info.project == "" {
		return info.recreateAdvice()
	}
	return "run in the project " + info.project + ": docker compose up -d --force-recreate"
}

func (info *containerInfo) recreateAdvice() string {
	if info.project == "" {
		return "create the container " + info.state.Name + " again"
	}
	return "run in the project " + info.project + ": docker compose up -d --force-recreate " + info.compose.Service
}

var networkNotFoundPattern = regexp.MustCompile(`network (\S+) not found`)

// explainStartError adds a remedy if a start failed for a network that reconnect could not check, or because an
// engine that shut down during an earlier start has left its task behind.
func (info *containerInfo) explainStartError(err error) error {
	if err != nil && strings.Contains(err.Error(), "task "+info.state.ID+": already exists") {
		return fmt.Errorf("%w; the engine was interrupted while it started the container, so %s", err, info.recreateAdvice())
	}
	if err == nil {
		return nil
	}
	match := networkNotFoundPattern.FindStringSubmatch(err.Error())
	switch {
	case match == nil:
		return err
	case info.inspected.NetworkSettings.Networks[match[1]] != nil: // it has never run, so Docker knows only the name
		return fmt.Errorf("%w: %s", err, info.missingNetworkProblem(match[1]))
	}
	return fmt.Errorf("%w; %s", err, info.lostNetworkAdvice())
}
