package call

import (
	"regexp"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// runBoundaryPattern matches the lines with which the local supervisor marks the start and the end of a run, and
// captures their text. Output without a final newline may precede one.
var runBoundaryPattern = regexp.MustCompile(
	`(?m)--- \d{4}-\S+Z (started, pid \d+|stopped by SlimFaas.*|exit status \d+|killed by signal: .*)$`)

// legacyRunStarts finds the runs in the text of a log. Supervisors and scalers of older releases do not report them.
func legacyRunStarts(log string) *wire.RunStarts {
	starts := &wire.RunStarts{Latest: -1}
	for _, match := range runBoundaryPattern.FindAllStringSubmatchIndex(log, -1) {
		event := log[match[2]:match[3]]
		if strings.HasPrefix(event, "started") {
			starts.Latest = int64(match[0])
			continue
		}
		lastEnded := starts.GetLatest()
		starts.LastEnded = &lastEnded
		starts.WasStopped = strings.HasPrefix(event, "stopped")
	}
	return starts
}
