package process

import (
	"fmt"

	"github.com/slimfaas/slimfaas/shared/util/printable"
)

const (
	// ExplainedOutputBytes is the Spec.OutputTailBytes that ExplainExit needs.
	ExplainedOutputBytes = 16 << 10
	maxErrorLineBytes    = 300

	foregroundHint = ` (the command must stay in the foreground: remove a trailing "&" or a daemon option, ` +
		`or run the server itself, as with postgres instead of pg_ctl start)`
)

// ExplainExit tells the user why a process has exited by itself, with the error line of its output. If it seems to
// have put itself into the background, that is said too. Not every daemon can be traced, so the caller sets wasEarly
// if the process should still be running. It is valid only after Done is closed.
func (p *Process) ExplainExit(wasEarly bool) string {
	reason := p.ExitDescription()
	if !p.Failed() && (wasEarly || p.leftDescendants) {
		reason += foregroundHint
	}
	if errorLine := printable.ErrorLine(string(p.WaitOutputTail()), maxErrorLineBytes); errorLine != "" {
		reason += fmt.Sprintf(", last error: %q", errorLine)
	}
	return reason
}

// LeftDescendants reports whether the process exited before its descendants, which were then stopped. It is valid
// only after Done is closed.
func (p *Process) LeftDescendants() bool { return p.leftDescendants }
