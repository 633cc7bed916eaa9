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

	"github.com/slimfaas/slimfaas/shared/function"
)

// firstCompose is the compose number of the first clone: far above those that compose gives itself.
const firstCompose = 1000

// clone is a further container of a function, as one of the user's own is: image, environment, command, mounts, limits, networks,
// capabilities. Left out is what two containers cannot share: its name, its address, its published ports, its host name.
type clone struct {
	options   client.ContainerCreateOptions
	endpoints map[string]*network.EndpointSettings
	further   []string // networks to connect after it was made: engines before API 1.44 take one at creation
}

// unclonable says why a container can have no clones; empty: it can.
func (f *facts) unclonable() string {
	if strings.EqualFold(strings.TrimSpace(f.labels[function.AnnotationCloneSharedVolumes]), "true") {
		return ""
	}
	for _, m := range f.inspected.Mounts {
		if m.RW && (m.Type == mount.TypeBind || m.Type == mount.TypeVolume && !anonymous(m)) {
			return fmt.Sprintf("it stays at the replicas its user started, for they would all write to %s; if they may, add to its labels: %s: \"true\"",
				cmp.Or(m.Name, m.Source), function.AnnotationCloneSharedVolumes)
		}
	}
	return ""
}

// anonymous says of a volume that it has no name of its own. Such volumes are made for one container, and a clone gets its own.
func anonymous(m container.MountPoint) bool {
	_, err := hex.DecodeString(m.Name)
	return m.Type == mount.TypeVolume && err == nil && len(m.Name) == 64
}

// cloned says how to make a clone; name and number are its own.
func (f *facts) cloned(name string, number int) *clone {
	made := copied(f.inspected, name)
	labels := made.options.Config.Labels
	labels[labelCloneOf], labels[labelNumber] = f.function, strconv.Itoa(number)
	if f.project != "" { // compose leaves it alone; version 1 also shows it as one of the project's
		labels[composeProject], labels[composeService] = f.project, f.labels[composeService]
		labels[composeOneOff], labels[composeNumber] = "True", strconv.Itoa(firstCompose+number)
	}
	labels[labelHash] = made.hash()
	return made
}

// copied is a container as another one is, with a name of its own. It has the other's labels but for those of compose.
func copied(c *container.InspectResponse, name string) *clone {
	config, host := *c.Config, *c.HostConfig
	config.Image = c.Image                   // by id: the name may stand for another image by now
	ownName := "HOSTNAME=" + config.Hostname // Podman's
	config.Env = slices.DeleteFunc(slices.Clone(config.Env), func(line string) bool { return line == ownName })
	config.Hostname, config.Domainname = "", ""
	config.Labels = map[string]string{}
	for key, value := range c.Config.Labels {
		if !strings.HasPrefix(key, "com.docker.compose.") {
			config.Labels[key] = value
		}
	}
	host.PortBindings, host.PublishAllPorts, host.ContainerIDFile = nil, false, ""
	host.AutoRemove, host.RestartPolicy = false, container.RestartPolicy{Name: container.RestartPolicyDisabled}
	if host.NanoCPUs > 0 { // Podman tells the same limit twice, and takes it once
		host.CPUPeriod, host.CPUQuota = 0, 0
	}
	// Version 1 of compose writes anonymous volumes as binds after a recreate, and Podman always.
	config.Volumes = maps.Clone(config.Volumes)
	host.Binds = slices.DeleteFunc(slices.Clone(host.Binds), func(bind string) bool {
		for _, m := range c.Mounts {
			if anonymous(m) && strings.HasPrefix(bind, m.Name+":") {
				if config.Volumes == nil {
					config.Volumes = map[string]struct{}{}
				}
				config.Volumes[m.Destination] = struct{}{}
				return true
			}
		}
		return false
	})

	// After a recreate compose gives the anonymous volume of the old container to the new one, by its name.
	host.Mounts = slices.Clone(host.Mounts)
	for i := range host.Mounts {
		if m := &host.Mounts[i]; anonymous(container.MountPoint{Type: m.Type, Name: m.Source}) {
			m.Source = ""
		}
	}

	made := &clone{endpoints: map[string]*network.EndpointSettings{}}
	id := short(c.ID)
	for on, endpoint := range c.NetworkSettings.Networks {
		settings := &network.EndpointSettings{Links: endpoint.Links, DriverOpts: endpoint.DriverOpts, GwPriority: endpoint.GwPriority}
		for _, alias := range endpoint.Aliases {
			// At its first start the engine gives a container some names of its own as aliases. Compose gives it that of its service.
			own := alias == id || alias == strings.TrimPrefix(c.Name, "/") || alias == c.Config.Hostname
			if (!own || alias == c.Config.Labels[composeService]) && !slices.Contains(settings.Aliases, alias) {
				settings.Aliases = append(settings.Aliases, alias)
			}
		}
		made.endpoints[on] = settings
	}
	networks := slices.Sorted(maps.Keys(made.endpoints))
	main := string(host.NetworkMode)
	if made.endpoints[main] == nil && len(networks) > 0 {
		main = networks[0]
	}
	made.further = slices.DeleteFunc(networks, func(name string) bool { return name == main })
	made.options = client.ContainerCreateOptions{Name: name, Config: &config, HostConfig: &host}
	if endpoint := made.endpoints[main]; endpoint != nil && main != "bridge" && main != "default" {
		made.options.NetworkingConfig = &network.NetworkingConfig{EndpointsConfig: map[string]*network.EndpointSettings{main: endpoint}}
	}
	return made
}

// hash tells settings apart, not the clones made from the same ones.
func (c *clone) hash() string {
	config := *c.options.Config
	config.Labels = maps.Clone(config.Labels)
	for _, own := range []string{labelHash, labelNumber, composeNumber} {
		delete(config.Labels, own)
	}
	if slices.Contains(config.Env, "container=podman") { // it adds a home once a container has run
		config.Env = slices.DeleteFunc(slices.Clone(config.Env), func(line string) bool {
			return strings.HasPrefix(line, "HOME=")
		})
	}
	text, err := json.Marshal([]any{config, c.options.HostConfig, c.endpoints})
	if err != nil { // plain values: cannot be
		return "unknown"
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}
