package up

import (
	"fmt"
	"maps"
	"slices"
)

// describeCollisions returns the lines that tell what follows if another project declares the same names.
// describeFunction has the line for a renamed function.
func (s *session) describeCollisions() []string {
	lines := describeRenames("job", s.joinResult.Jobs)
	needsPort := len(lines)+len(describeRenames("function", s.joinResult.Names)) > 0
	lines = append(lines, describeRenames("process", s.joinResult.Processes)...)
	switch {
	case !needsPort:
		return lines
	case s.joinResult.ProjectURL == "":
		lines = append(lines, "warning: the running stack is of an earlier release, so calls to the declared names reach "+
			"the other directory. To replace it, stop every `slimfaas up`, then start them again")
	case s.location.isShared:
		lines = append(lines, "the declared names mean this project's own in commands that run here, and in calls "+
			"through its SLIMFAAS_URL, "+s.joinResult.ProjectURL)
	}
	if s.location.isShared {
		lines = append(lines, "streams, events and data stay shared with the other directories; "+
			"for a stack of its own, use `slimfaas up --isolated`")
	}
	return lines
}

func describeRenames(kind string, assignedNames map[string]string) (lines []string) {
	for _, declared := range slices.Sorted(maps.Keys(assignedNames)) {
		if assigned := assignedNames[declared]; assigned != declared {
			lines = append(lines, fmt.Sprintf("%s %s runs as %s: another directory uses that name", kind, declared, assigned))
		}
	}
	return lines
}
