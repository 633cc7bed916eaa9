package dockeragent

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// unclonableReason returns why a container cannot be cloned, or "" if it can.
func (info *containerInfo) unclonableReason() string {
	if info.borrowsNetwork() || info.inspected.HostConfig.NetworkMode.IsHost() {
		return "it is not scaled beyond the replicas that you started, because with its network_mode: " +
			"all replicas would listen on the same address"
	}
	if strings.EqualFold(userinput.Unquote(info.labels[function.AnnotationCloneSharedVolumes]), "true") {
		return ""
	}
	if source := info.sharedWritableMount(); source != "" {
		return fmt.Sprintf("it is not scaled beyond the replicas that you started, "+
			`because all replicas would write to %s; if that is safe, add the label %s: "true"`,
			source, function.AnnotationCloneSharedVolumes)
	}
	return ""
}

// sharedWritableMount returns a volume or path to which a container and its clones would all write, or "".
func (info *containerInfo) sharedWritableMount() string {
	for _, m := range info.inspected.Mounts {
		if m.RW && (m.Type == mount.TypeBind || (m.Type == mount.TypeVolume && !engine.IsAnonymousVolume(m))) {
			return cmp.Or(m.Name, m.Source)
		}
	}
	return ""
}

// excludesOtherReleases reports whether the container has something that two releases must not use at once.
func (info *containerInfo) excludesOtherReleases() bool {
	config := info.inspected.HostConfig
	hasDevices := len(config.Devices)+len(config.DeviceRequests)+len(config.DeviceCgroupRules) > 0 ||
		config.Runtime == "nvidia"
	return hasDevices || info.sharedWritableMount() != "" || info.spec.Group != nil || info.unclonableReason() != ""
}

// isCalledLike reports whether edges call and probe two containers in the same way. They use the labels of the primary
// for all replicas.
func (info *containerInfo) isCalledLike(other *containerInfo) bool {
	ours, theirs := &info.spec, &other.spec
	hasSameProtocol := ours.H2C == theirs.H2C && ours.RequiresTLS == theirs.RequiresTLS &&
		slices.Equal(ours.Listen, theirs.Listen) && slices.Equal(proxyProtocols(ours), proxyProtocols(theirs))
	return info.port == other.port && hasSameProtocol && reflect.DeepEqual(ours.Health, theirs.Health)
}

func proxyProtocols(spec *function.Specification) (settings []string) {
	for _, port := range spec.Listen {
		settings = append(settings, fmt.Sprint(spec.TCPOptionsFor(port.Port).ProxyProtocol))
	}
	return settings
}

// updateOverlaps tells w's planner which clones may run beside the newest original, which Compose may have only just
// created. The caller holds Driver.mu.
func (dp *deployments) updateOverlaps(w *workload) {
	var newest *containerInfo
	for _, info := range w.containers {
		if !info.state.IsClone && (newest == nil || info.createdAt.After(newest.createdAt)) {
			newest = info
		}
	}
	// Old code must not serve during a migration.
	allowsOverlap := newest != nil && !newest.excludesOtherReleases() && !dp.HasOneShotStep(newest.compose.Key)
	for id, info := range w.containers {
		if info.state.IsClone {
			w.planner.SetMayOverlap(id, allowsOverlap && !info.excludesOtherReleases() && info.isCalledLike(newest))
		}
	}
}

// cloneSpec returns the spec for a clone of the container, with the given name and replica number.
func (info *containerInfo) cloneSpec(name string, replicaNumber int) *engine.ContainerSpec {
	spec := engine.SpecFromContainer(info.inspected, name)
	labels := spec.Options.Config.Labels
	labels[label.CloneOf], labels[label.CloneNumber] = info.functionName, strconv.Itoa(replicaNumber)
	if info.project != "" { // Mark the clone as one-off, so that Compose does not manage it.
		labels[compose.LabelProject], labels[compose.LabelService] = info.project, info.labels[compose.LabelService]
		labels[compose.LabelOneOff], labels[compose.LabelNumber] = "True", strconv.Itoa(label.ComposeNumberBase+replicaNumber)
	}
	labels[label.SettingsHash] = settingsHash(spec)
	labels[label.CloneSource] = info.state.ID
	return spec
}

// settingsHash returns a hash that is equal for all clones made from the same settings.
func settingsHash(c *engine.ContainerSpec) string {
	config := *c.Options.Config
	config.Labels = maps.Clone(config.Labels)
	for _, perCloneLabel := range []string{label.SettingsHash, label.CloneNumber, compose.LabelNumber} {
		delete(config.Labels, perCloneLabel)
	}
	if slices.Contains(config.Env, "container=podman") { // Podman adds HOME once a container has run
		config.Env = slices.DeleteFunc(slices.Clone(config.Env), func(envVar string) bool {
			return strings.HasPrefix(envVar, "HOME=")
		})
	}
	encoded, err := json.Marshal([]any{config, c.Options.HostConfig, c.Endpoints})
	if err != nil { // cannot happen with these types
		return "unknown"
	}
	sum := sha256.Sum256(encoded)
	return hex.EncodeToString(sum[:8])
}
