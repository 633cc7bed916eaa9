package dockeragent

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// workloadsByPrecedence orders workloads that are found together. Among those with the same short name, the agent's own
// project comes first, and then the oldest container. That decides who gets a name that has no recorded owner. The
// caller holds Driver.mu.
func (inv *inventory) workloadsByPrecedence(ownProject string) (ordered []*workload) {
	byName := map[string][]*workload{}
	for _, w := range inv.workloads {
		byName[w.name] = append(byName[w.name], w)
	}
	// In reverse, a container named app.wiki gets that name before it becomes the qualified name of app.
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(byName))) {
		group := byName[name]
		slices.SortFunc(group, func(a, b *workload) int {
			return cmp.Or(
				trueFirst(a.project == ownProject, b.project == ownProject),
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
