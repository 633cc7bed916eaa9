package dockeragent

import (
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// What the engine's event of a signal says (its daemon/kill.go writes the number), and what images write (Dockerfile reference, STOPSIGNAL).
func TestWhichSignalsEndAContainer(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		sent, stopSignal string
		ends             bool
	}{
		{"15", "", true}, {"SIGTERM", "", true}, {"9", "SIGWINCH", true},
		{"28", "SIGWINCH", true}, // php:apache, and so WordPress and Nextcloud
		{"28", "WINCH", true}, {"28", "28", true}, {"28", "", false},
		{"37", "SIGRTMIN+3", true}, // systemd
		{"1", "", false}, {"10", "SIGWINCH", false}, {"", "", false}, {"", "nonsense", false},
	} {
		f := &containerInfo{inspected: &container.InspectResponse{Config: &container.Config{StopSignal: c.stopSignal}}}
		if got := isTerminationSignal(c.sent, f); got != c.ends {
			t.Errorf("signal %q to a container whose image says %q ends it: %v", c.sent, c.stopSignal, got)
		}
	}
}

// Compose gives the anonymous volume of the container that it replaces to the new one. A clone gets a volume of its own all the same.
func TestAClonesVolumeIsItsOwnAfterARecreate(t *testing.T) {
	t.Parallel()
	const volume = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	host := &container.HostConfig{Mounts: []mount.Mount{
		{Type: mount.TypeVolume, Source: volume, Target: "/data"}, {Type: mount.TypeBind, Source: "/etc", Target: "/etc", ReadOnly: true},
	}}
	from := &container.InspectResponse{
		ID: volume, Name: "/redis-1", Config: &container.Config{}, HostConfig: host, NetworkSettings: &container.NetworkSettings{},
		Mounts: []container.MountPoint{{Type: mount.TypeVolume, Name: volume, Destination: "/data", RW: true}},
	}
	mounts := copySpec(from, "redis-2").options.HostConfig.Mounts
	if mounts[0].Source != "" || mounts[1].Source != "/etc" || host.Mounts[0].Source != volume {
		t.Errorf("the clone has %+v, its original %+v", mounts, host.Mounts)
	}
}

// Podman 4 has states of its own between those of Docker (its libpod/define/containerstate.go).
func TestPodmansStates(t *testing.T) {
	t.Parallel()
	for said, means := range map[container.ContainerState]plan.Status{
		"created": plan.Created, "initialized": plan.Created, "running": plan.Running, "stopping": plan.Running,
		"stopped": plan.Exited, "exited": plan.Exited, "paused": plan.Paused, "removing": plan.Removing,
	} {
		c := &container.InspectResponse{State: &container.State{Status: said}, Config: &container.Config{}}
		normalizePodmanInspect(c)
		if got := planStatus(c.State); got != means {
			t.Errorf("%s is taken for %d, expected %d", said, got, means)
		}
	}
}
