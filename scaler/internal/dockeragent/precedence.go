package dockeragent

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// upgradeWindow is the time before the agent's start in which a stop may be part of the upgrade.
const upgradeWindow = time.Minute

// previousAgent is what the state directory shows about the agent that used it last. Unknown times are zero.
type previousAgent struct {
	startedAt time.Time // when it created its socket, right after it chose who has which name
	savedAt   time.Time // when it last wrote the state file
}

func readPreviousAgent(stateDir string) previousAgent {
	modTime := func(name string) time.Time {
		info, err := os.Stat(filepath.Join(stateDir, name))
		if stateDir == "" || err != nil {
			return time.Time{}
		}
		return info.ModTime()
	}
	return previousAgent{startedAt: modTime(wire.LocalSocket), savedAt: modTime(stateFileName)}
}

// workloadsByPrecedence orders workloads that are found together, so that each name stays where it was.
//
// Earlier releases did not record who had a name. They chose at their start, kept that choice when Compose recreated
// the container, and scaled only the chosen workload. The choice is repeated exactly if no container was created since.
// Otherwise, traces of scaling decide. The caller holds d.mu.
func (d *Driver) workloadsByPrecedence() (ordered []*workload) {
	byName := map[string][]*workload{}
	for _, w := range d.workloads {
		byName[w.name] = append(byName[w.name], w)
	}
	// In reverse, a container named app.wiki gets that name before it becomes the qualified name of app.
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(byName))) {
		group := byName[name]
		d.sortByPrecedence(group)
		ordered = append(ordered, group...)
	}
	return ordered
}

// sortByPrecedence sorts workloads that have the same short name. The caller holds d.mu.
func (d *Driver) sortByPrecedence(group []*workload) {
	existedAtStart := func(w *workload) bool { return w.oldestCreationTime().Before(d.previousAgent.startedAt) }
	firstSeenAt := (*workload).oldestCreationTime
	if !d.previousAgent.startedAt.IsZero() && !slices.ContainsFunc(group, existedAtStart) {
		firstSeenAt = d.projectCreationTime // the first to appear got the name, and may have been recreated since
	}
	slices.SortFunc(group, func(a, b *workload) int {
		return cmp.Or(
			trueFirst(a.project == d.ownProject, b.project == d.ownProject),
			firstSeenAt(a).Compare(firstSeenAt(b)),
			strings.Compare(a.project, b.project),
		)
	})
	var candidates []*workload // all but those that lost at the previous agent's start
	for _, w := range group {
		if !existedAtStart(w) || !slices.ContainsFunc(candidates, existedAtStart) {
			candidates = append(candidates, w)
		}
	}
	sleeping := d.findSleepingOwner(candidates)
	slices.SortStableFunc(group, func(a, b *workload) int {
		return cmp.Or(trueFirst(a.hasClone(), b.hasClone()), trueFirst(a == sleeping, b == sleeping))
	})
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

func (w *workload) hasClone() bool {
	for _, info := range w.containers {
		if info.state.IsClone {
			return true
		}
	}
	return false
}

// findSleepingOwner returns the candidate that the previous agent appears to have put to sleep, or nil. A reboot also
// stops containers, so a stop counts only if no other candidate has such a stop, and none has started since. The
// caller holds d.mu.
func (d *Driver) findSleepingOwner(candidates []*workload) *workload {
	var lastStart time.Time
	var owner *workload
	var stopped []*containerInfo
	for _, w := range candidates {
		isOlder := func(other *workload) bool {
			return other != w && !d.projectCreationTime(w).Before(d.projectCreationTime(other))
		}
		isOldestProject := !slices.ContainsFunc(candidates, isOlder)
		for id, info := range w.containers {
			if info.state.StartedAt.After(lastStart) {
				lastStart = info.state.StartedAt
			}
			_, isServer := d.savedStartTimes[id] // and not recorded as stopped by its user
			if !isServer || !w.planner.IsAsleep(id) || (!isOldestProject && d.previousAgent.mayHaveMissedStop(info)) {
				continue
			}
			if owner != nil && owner != w {
				return nil
			}
			owner = w
			stopped = append(stopped, info)
		}
	}
	if !slices.ContainsFunc(stopped, func(info *containerInfo) bool { return info.looksPutToSleep(lastStart) }) {
		return nil
	}
	return owner
}

// mayHaveMissedStop reports whether a user may have stopped a container without the agent recording that, which it
// does only after engine.ShutdownWindow.
func (p previousAgent) mayHaveMissedStop(info *containerInfo) bool {
	if info.state.Status == plan.Paused || p.savedAt.Sub(info.state.ExitedAt) > engine.ShutdownWindow {
		return false
	}
	// Sleep does not change the state file, so the agent may have run for much longer. That matters only for a recreated
	// container, since no other can be newer than its duplicate and still have the name.
	return info.labels[compose.LabelReplaces] == "" || time.Since(info.state.ExitedAt) < upgradeWindow
}

// looksPutToSleep reports whether a container is paused as its labels ask, or has exited after since without a crash.
func (info *containerInfo) looksPutToSleep(since time.Time) bool {
	if info.state.Status == plan.Paused {
		return asksToPause(info.labels)
	}
	const interrupted, killed, terminated = 130, 137, 143
	isCleanStop := slices.Contains([]int{0, interrupted, killed, terminated}, info.state.ExitCode) &&
		!info.inspected.State.OOMKilled
	// Some programs exit with an error when they are stopped. After a crash, the engine would have restarted them.
	return info.state.ExitedAt.After(since) && (isCleanStop || info.state.AlwaysRestarts)
}

func (w *workload) oldestCreationTime() time.Time {
	oldest := time.Now()
	for _, info := range w.containers {
		if info.createdAt.Before(oldest) {
			oldest = info.createdAt
		}
	}
	return oldest
}

// projectCreationTime returns when the oldest container of a function in w's project was created. The caller holds
// d.mu.
func (d *Driver) projectCreationTime(w *workload) time.Time {
	oldest := w.oldestCreationTime()
	for _, other := range d.workloads {
		if w.project != "" && other.project == w.project && other.oldestCreationTime().Before(oldest) {
			oldest = other.oldestCreationTime()
		}
	}
	return oldest
}
