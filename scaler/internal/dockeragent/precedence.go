package dockeragent

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// workloadsByPrecedence orders workloads that are found together. Among those with the same short name, the agent's own
// project comes first, and then the oldest container. That decides who gets a name that has no recorded owner. The
// caller holds d.mu.
func (d *Driver) workloadsByPrecedence() (ordered []*workload) {
	byName := map[string][]*workload{}
	for _, w := range d.workloads {
		byName[w.name] = append(byName[w.name], w)
	}
	// In reverse, a container named app.wiki gets that name before it becomes the qualified name of app.
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(byName))) {
		group := byName[name]
		slices.SortFunc(group, func(a, b *workload) int {
			return cmp.Or(
				trueFirst(a.project == d.ownProject, b.project == d.ownProject),
				a.oldestCreationTime().Compare(b.oldestCreationTime()),
				strings.Compare(a.project, b.project),
			)
		})
		ordered = append(ordered, group...)
	}
	return ordered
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

// oldestCreationTime returns when the first of w's containers was created, or zero if it has none.
func (w *workload) oldestCreationTime() (oldest time.Time) {
	isFirst := true
	for _, info := range w.containers {
		if isFirst || info.createdAt.Before(oldest) {
			oldest = info.createdAt
		}
		isFirst = false
	}
	return oldest
}
