package dockeragent

import (
	"fmt"
	"iter"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// vanishedRetention is how long a function is mentioned that was removed while asleep, or restored after a prune. The
// agent does not notice every prune, so it cannot be sure that a removal was meant.
const vanishedRetention = 24 * time.Hour

// recordSleep remembers how to bring w back if it is asleep. The caller holds Driver.mu.
func (n *naming) recordSleep(w *workload, state *wire.LocalWorkload) {
	remedy := ""
	isAsleep := state.DesiredReplicas == 0 && !state.StoppedByUser && !state.RanToCompletion
	if primary := w.primaryContainer(); primary != nil && isAsleep && !w.lacksProjectDir() {
		remedy = primary.recreateRemedy()
	}
	if entry := n.entryOf(w); entry.Remedy != remedy {
		entry.Remedy = remedy
		n.hasUnsavedNames = true
	}
}

// recordGone notes that a service has no container. The caller holds Driver.mu.
func (n *naming) recordGone(service names.Service) {
	entry := n.registry[service]
	if entry == nil || !entry.Exists() {
		return
	}
	entry.GoneAt = time.Now()
	n.hasUnsavedNames = true
	if entry.Remedy != "" {
		n.log.Info("function was removed while asleep", "fn", entry.FunctionName(), "remedy", entry.Remedy)
	}
}

// vanished returns the functions that were removed while asleep, given the workloads that exist. markerErr is why no
// prune could be noticed, or nil.
func (n *naming) vanished(workloads iter.Seq[*workload], markerErr error) []wire.LocalVanished {
	isRenamed := map[string]bool{} // by remedy: the service exists, but with another label app
	for w := range workloads {
		if primary := w.primaryContainer(); primary != nil {
			isRenamed[primary.recreateRemedy()] = true
		}
	}
	vanished := []wire.LocalVanished{}
	for _, e := range n.registry.Entries() {
		if e.Exists() || e.Remedy == "" || isRenamed[e.Remedy] || time.Since(e.GoneAt) > vanishedRetention {
			continue
		}
		if reason := n.whyNotRestored[e.Service]; reason != "" {
			e.Remedy += ". SlimFaas has not created it again, because " + reason
		} else if markerErr != nil {
			e.Remedy += ". SlimFaas notices no prune, because it cannot create its marker container: " + markerErr.Error()
		}
		note := fmt.Sprintf("%s was removed while it was asleep, perhaps by a prune. To bring it back, %s",
			e.FunctionName(), e.Remedy)
		vanished = append(vanished, wire.LocalVanished{
			Name:   e.FunctionName(),
			Alias:  e.Alias(),
			Note:   note,
			Remedy: e.Remedy,
		})
	}
	return vanished
}

// recreateRemedy says how to create the container again, from any directory.
func (info *containerInfo) recreateRemedy() string {
	if info.project == "" {
		return "repeat the `docker run` that created " + info.state.Name + " from " + info.image
	}
	command := "docker compose -p " + shellQuote(info.project)
	dir := info.labels[compose.LabelWorkingDir]
	if dir != "" {
		command = "cd " + shellQuote(dir) + " && " + command
	}
	for _, option := range [][2]string{{"-f", compose.LabelConfigFiles}, {"--env-file", compose.LabelEnvFiles}} {
		for file := range strings.SplitSeq(info.labels[option[1]], ",") {
			if path.Dir(file) == dir {
				file = path.Base(file)
			}
			if file != "" {
				command += " " + option[0] + " " + shellQuote(file)
			}
		}
	}
	return "run `" + command + " up -d " + shellQuote(info.labels[compose.LabelService]) + "`"
}

var plainShellWord = regexp.MustCompile(`^[\w./-]+$`)

func shellQuote(word string) string {
	if plainShellWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
