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
	for _, m := range info.inspected.Mounts {
		if m.RW && (m.Type == mount.TypeBind || (m.Type == mount.TypeVolume && !engine.IsAnonymousVolume(m))) {
			return fmt.Sprintf("it is not scaled beyond the replicas that you started, "+
				`because all replicas would write to %s; if that is safe, add the label %s: "true"`,
				cmp.Or(m.Name, m.Source), function.AnnotationCloneSharedVolumes)
		}
	}
	return ""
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
