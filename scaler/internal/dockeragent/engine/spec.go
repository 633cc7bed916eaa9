package engine

import (
	"encoding/hex"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
)

// ContainerSpec describes a container to create.
type ContainerSpec struct {
	Options       client.ContainerCreateOptions
	Endpoints     map[string]*network.EndpointSettings
	ExtraNetworks []string // connected after creation, which takes only one network before API 1.44
	// FallbackImage is used if the image of Options is gone. It is the ID for a run, and the name for a clone: the
	// containerd image store drops the old image at every build, even while containers use it.
	FallbackImage string
	// ProjectDir is the MountedProjectDir of the container that it copies, and SourceName that container's name.
	ProjectDir, SourceName string
}

// SpecFromContainer returns a spec with c's image, environment, command, mounts, limits, networks, capabilities and
// labels. It omits Compose's labels and what two containers cannot share: name, address, published ports and
// host name.
func SpecFromContainer(c *container.InspectResponse, name string) *ContainerSpec {
	config, hostConfig := *c.Config, *c.HostConfig
	config.Image = c.Image                       // by ID, because the tag may have moved
	hostnameEnv := "HOSTNAME=" + config.Hostname // set by Podman
	config.Env = slices.DeleteFunc(slices.Clone(config.Env), func(envVar string) bool { return envVar == hostnameEnv })
	config.Hostname = ""
	config.Domainname = ""
	config.Labels = map[string]string{}
	for key, value := range c.Config.Labels {
		if !strings.HasPrefix(key, "com.docker.compose.") {
			config.Labels[key] = value
		}
	}
	hostConfig.PortBindings = nil
	hostConfig.PublishAllPorts = false
	hostConfig.ContainerIDFile = ""
	hostConfig.AutoRemove = false
	hostConfig.RestartPolicy = container.RestartPolicy{Name: container.RestartPolicyDisabled}
	if hostConfig.NanoCPUs > 0 { // Podman reports the limit in both forms, but accepts only one
		hostConfig.CPUPeriod = 0
		hostConfig.CPUQuota = 0
	}
	hostConfig.Ulimits = slices.Clone(hostConfig.Ulimits)
	for i, limit := range hostConfig.Ulimits { // Podman reports RLIMIT_NOFILE, but accepts only nofile
		name := strings.ToLower(strings.TrimPrefix(limit.Name, "RLIMIT_"))
		hostConfig.Ulimits[i] = &container.Ulimit{Name: name, Soft: limit.Soft, Hard: limit.Hard}
	}
	// Podman reports anonymous volumes as binds, and so does Compose v1 after a recreate.
	config.Volumes = maps.Clone(config.Volumes)
	hostConfig.Binds = slices.DeleteFunc(slices.Clone(hostConfig.Binds), func(bind string) bool {
		for _, m := range c.Mounts {
			if IsAnonymousVolume(m) && strings.HasPrefix(bind, m.Name+":") {
				if config.Volumes == nil {
					config.Volumes = map[string]struct{}{}
				}
				config.Volumes[m.Destination] = struct{}{}
				return true
			}
		}
		return false
	})

	// After a recreate, Compose mounts the old container's anonymous volume in the new one by name.
	hostConfig.Mounts = slices.Clone(hostConfig.Mounts)
	for i := range hostConfig.Mounts {
		if m := &hostConfig.Mounts[i]; IsAnonymousVolume(container.MountPoint{Type: m.Type, Name: m.Source}) {
			m.Source = ""
		}
	}

	spec := &ContainerSpec{
		Endpoints:     map[string]*network.EndpointSettings{},
		FallbackImage: c.Config.Image,
		ProjectDir:    MountedProjectDir(c),
		SourceName:    strings.TrimPrefix(c.Name, "/"),
	}
	id := ShortID(c.ID)
	for networkName, endpoint := range c.NetworkSettings.Networks {
		settings := &network.EndpointSettings{
			Links:      endpoint.Links,
			DriverOpts: endpoint.DriverOpts,
			GwPriority: endpoint.GwPriority,
		}
		for _, alias := range endpoint.Aliases {
			// On first start, the engine adds aliases that are specific to the container. Drop them, but keep
			// the service name that Compose adds.
			isContainerSpecific := alias == id || alias == strings.TrimPrefix(c.Name, "/") || alias == c.Config.Hostname
			isShared := !isContainerSpecific || alias == c.Config.Labels[compose.LabelService]
			if isShared && !slices.Contains(settings.Aliases, alias) {
				settings.Aliases = append(settings.Aliases, alias)
			}
		}
		spec.Endpoints[networkName] = settings
	}
	spec.Options = client.ContainerCreateOptions{Name: name, Config: &config, HostConfig: &hostConfig}
	spec.chooseFirstNetwork()
	return spec
}

// chooseFirstNetwork divides the Endpoints into the one of the creation and the ExtraNetworks.
func (spec *ContainerSpec) chooseFirstNetwork() {
	networks := slices.Sorted(maps.Keys(spec.Endpoints))
	primaryNetwork := string(spec.Options.HostConfig.NetworkMode)
	if spec.Endpoints[primaryNetwork] == nil && len(networks) > 0 {
		primaryNetwork = networks[0]
	}
	spec.ExtraNetworks = slices.DeleteFunc(networks, func(name string) bool { return name == primaryNetwork })
	if endpoint := spec.Endpoints[primaryNetwork]; endpoint != nil && primaryNetwork != "bridge" &&
		primaryNetwork != "default" {
		spec.Options.NetworkingConfig = &network.NetworkingConfig{
			EndpointsConfig: map[string]*network.EndpointSettings{primaryNetwork: endpoint},
		}
	}
}

// SpecToRecreate returns a spec with everything that c was created with, and with the volumes that it had. newIDs has
// the successors of the containers to which c may refer, by their former IDs.
func SpecToRecreate(c *container.InspectResponse, newIDs map[string]string) *ContainerSpec {
	config, hostConfig := *c.Config, *c.HostConfig
	config.Labels = maps.Clone(config.Labels)
	if hostConfig.NetworkMode.IsContainer() { // the engine has filled these in, and would refuse them
		config.Hostname = ""
		config.ExposedPorts = nil
	}
	var pairs []string
	for former, current := range newIDs {
		pairs = append(pairs, former, current)
	}
	renew := strings.NewReplacer(pairs...).Replace
	hostConfig.NetworkMode = container.NetworkMode(renew(string(hostConfig.NetworkMode)))
	hostConfig.PidMode = container.PidMode(renew(string(hostConfig.PidMode)))
	hostConfig.IpcMode = container.IpcMode(renew(string(hostConfig.IpcMode)))
	hostConfig.VolumesFrom = nil
	for _, source := range c.HostConfig.VolumesFrom {
		hostConfig.VolumesFrom = append(hostConfig.VolumesFrom, renew(source))
	}
	hostConfig.Mounts = slices.Clone(hostConfig.Mounts)
	hostConfig.Binds = slices.Clone(hostConfig.Binds)
	for _, m := range c.Mounts {
		if IsAnonymousVolume(m) {
			mountByName(&hostConfig, m)
		}
	}
	spec := &ContainerSpec{
		Options: client.ContainerCreateOptions{
			Name:       strings.TrimPrefix(c.Name, "/"),
			Config:     &config,
			HostConfig: &hostConfig,
		},
		Endpoints: map[string]*network.EndpointSettings{},
	}
	for name, old := range c.NetworkSettings.Networks {
		endpoint := configuredEndpoint(old)
		endpoint.Aliases = slices.DeleteFunc(slices.Clone(old.Aliases), func(a string) bool { return a == ShortID(c.ID) })
		spec.Endpoints[name] = endpoint
	}
	spec.chooseFirstNetwork()
	return spec
}

// mountByName makes a container mount an existing anonymous volume, where it would get a new one.
func mountByName(hostConfig *container.HostConfig, volume container.MountPoint) {
	isItsBind := func(bind string) bool { return strings.HasPrefix(bind, volume.Name+":") }
	if slices.ContainsFunc(hostConfig.Binds, isItsBind) {
		return
	}
	for i := range hostConfig.Mounts {
		if path.Clean(hostConfig.Mounts[i].Target) == volume.Destination {
			hostConfig.Mounts[i].Source = volume.Name
			return
		}
	}
	hostConfig.Binds = slices.DeleteFunc(hostConfig.Binds, func(bind string) bool { return bind == volume.Destination })
	hostConfig.Mounts = append(hostConfig.Mounts, mount.Mount{
		Type:     mount.TypeVolume,
		Source:   volume.Name,
		Target:   volume.Destination,
		ReadOnly: !volume.RW,
	})
}

// IsAnonymousVolume reports whether m is an unnamed volume. Such a volume belongs to one container, so a
// clone gets its own.
func IsAnonymousVolume(m container.MountPoint) bool {
	_, err := hex.DecodeString(m.Name)
	return m.Type == mount.TypeVolume && err == nil && len(m.Name) == 64
}
