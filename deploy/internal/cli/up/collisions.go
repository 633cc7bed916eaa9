package up

import (
	"fmt"
	"maps"
	"slices"
)

// describeCollisions returns the lines that tell what follows if another project declares the same names.
// describeFunction has the line for a renamed function, and printSummary that for a process.
func (s *session) describeCollisions() []string {
	lines := s.describeRenames("job", s.joinResult.Jobs)
	if len(lines)+len(s.describeRenames("function", s.joinResult.Names)) == 0 {
		return nil
	}
	if s.location.isShared && s.joinResult.ProjectURL != "" {
		lines = append(lines, "the declared names mean this project's own in commands that run here, and in calls "+
			"through its SLIMFAAS_URL, "+s.joinResult.ProjectURL)
	}
	if s.location.isShared {
		lines = append(lines, "streams, events and data stay shared with the other directories; "+
			"for a stack of its own, use `slimfaas up --isolated`")
	}
	return lines
}

func (s *session) describeRenames(kind string, assignedNames map[string]string) (lines []string) {
	for _, declared := range slices.Sorted(maps.Keys(assignedNames)) {
		if assigned := assignedNames[declared]; assigned != declared {
			reason := s.joinResult.Renamed[kind+"/"+declared]
			lines = append(lines, fmt.Sprintf("%s %s runs as %s: %s", kind, declared, assigned, reason))
		}
	}
	return lines
}
