package dashboard

import (
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// qualifyCommands makes the commands that the snapshot suggests work in the directory of every local project.
func (s *Snapshot) qualifyCommands(ambiguousNames []string) {
	s.System.AmbiguousNames = strings.Join(ambiguousNames, " ")
	for _, issues := range [][]health.Issue{s.allIssues, s.Issues} {
		for i := range issues {
			issues[i].Reason = wire.QualifyCommands(issues[i].Reason, ambiguousNames)
			issues[i].Remedy = wire.QualifyCommands(issues[i].Remedy, ambiguousNames)
		}
	}
}
