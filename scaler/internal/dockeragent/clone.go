package dockeragent

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/typed"
)

// composeNumberBase is added to the Compose container number of a clone (a copy of a user's container that
// serves as an extra replica), to keep it far above the numbers that Compose assigns.
const composeNumberBase = 1000

// containerSpec describes a container to create: a clone or the container of a job run.
type containerSpec struct {
	options       client.ContainerCreateOptions
	endpoints     map[string]*network.EndpointSettings
	extraNetworks []string // connected after creation, which takes only one network before API 1.44
	// fallbackImage is the name of the image if options has its ID. It is used if that ID is gone: the containerd image
	// store drops the old image at every build, even while containers use it.
	fallbackImage string
}

// unclonableReason returns why a container cannot be cloned, or "" if it can.
func (info *containerInfo) unclonableReason() string {
	if info.borrowsNetwork() || info.inspected.HostConfig.NetworkMode.IsHost() {
		return "it is not scaled beyond the replicas that you started, because with its network_mode: " +
			"all replicas would listen on the same address"
	}
	if strings.EqualFold(typed.Unquote(info.labels[function.AnnotationCloneSharedVolumes]), "true") {
		return ""
	}
	for _, m := range info.inspected.Mounts {
		if m.RW && (m.Type == mount.TypeBind || m.Type == mount.TypeVolume && !isAnonymousVolume(m)) {
			return fmt.Sprintf("it is not scaled beyond the replicas that you started, "+
				`because all replicas would write to %s; if that is safe, add the label %s: "true"`,
				cmp.Or(m.Name, m.Source), function.AnnotationCloneSharedVolumes)
		}
	}
	return ""
}

// isAnonymousVolume reports whether m is an unnamed volume. Such a volume belongs to one container, so a
// clone gets its own.
func isAnonymousVolume(m container.MountPoint) bool {
	_, err := hex.DecodeString(m.Name)
	return m.Type == mount.TypeVolume && err == nil && len(m.Name) == 64
}

// cloneSpec returns the spec for a clone of the container, with the given name and replica number.
func (info *containerInfo) cloneSpec(name string, replicaNumber int) *containerSpec {
	spec := specFromContainer(info.inspected, name)
	labels := spec.options.Config.Labels
	labels[labelCloneOf], labels[labelCloneNumber] = info.functionName, strconv.Itoa(replicaNumber)
	if info.project != "" { // Mark the clone as one-off, so that Compose does not manage it.
		labels[compose.LabelProject], labels[compose.LabelService] = info.project, info.labels[compose.LabelService]
		labels[compose.LabelOneOff], labels[compose.LabelNumber] = "True", strconv.Itoa(composeNumberBase+replicaNumber)
	}
	labels[labelSettingsHash] = spec.settingsHash()
	return spec
}

// specFromContainer returns a spec with c's image, environment, command, mounts, limits, networks, capabilities and
// labels. It omits Compose's labels and what two containers cannot share: name, address, published ports and
// host name.
func specFromContainer(c *container.InspectResponse, name string) *containerSpec {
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
			if isAnonymousVolume(m) && strings.HasPrefix(bind, m.Name+":") {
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
		if m := &hostConfig.Mounts[i]; isAnonymousVolume(container.MountPoint{Type: m.Type, Name: m.Source}) {
			m.Source = ""
		}
	}

	spec := &containerSpec{endpoints: map[string]*network.EndpointSettings{}, fallbackImage: c.Config.Image}
	id := shortID(c.ID)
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
		spec.endpoints[networkName] = settings
	}
	networks := slices.Sorted(maps.Keys(spec.endpoints))
	primaryNetwork := string(hostConfig.NetworkMode)
	if spec.endpoints[primaryNetwork] == nil && len(networks) > 0 {
		primaryNetwork = networks[0]
	}
	spec.extraNetworks = slices.DeleteFunc(networks, func(name string) bool { return name == primaryNetwork })
	spec.options = client.ContainerCreateOptions{Name: name, Config: &config, HostConfig: &hostConfig}
	if endpoint := spec.endpoints[primaryNetwork]; endpoint != nil && primaryNetwork != "bridge" &&
		primaryNetwork != "default" {
		spec.options.NetworkingConfig = &network.NetworkingConfig{
			EndpointsConfig: map[string]*network.EndpointSettings{primaryNetwork: endpoint},
		}
	}
	return spec
}

// settingsHash returns a hash that is equal for all clones made from the same settings.
func (c *containerSpec) settingsHash() string {
	config := *c.options.Config
	config.Labels = maps.Clone(config.Labels)
	for _, perCloneLabel := range []string{labelSettingsHash, labelCloneNumber, compose.LabelNumber} {
		delete(config.Labels, perCloneLabel)
	}
	if slices.Contains(config.Env, "container=podman") { // Podman adds HOME once a container has run
		config.Env = slices.DeleteFunc(slices.Clone(config.Env), func(envVar string) bool {
			return strings.HasPrefix(envVar, "HOME=")
		})
	}
	encoded, err := json.Marshal([]any{config, c.options.HostConfig, c.endpoints})
	if err != nil { // cannot happen with these types
		return "unknown"
	}
	sum := sha256.Sum256(encoded)
	return hex.EncodeToString(sum[:8])
}
