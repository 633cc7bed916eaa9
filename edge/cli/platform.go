package cli

import (
	"cmp"
	"context"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Kind is the kind of thing that an argument names.
type Kind string

// The kinds. A process is a helper process of a local project, and a component is an edge, a queue node or a scaler.
const (
	KindFunction  Kind = "function"
	KindJob       Kind = "job"
	KindProcess   Kind = "process"
	KindComponent Kind = "component"
)

// Platform supplies what no edge knows: the names of the working directory's project, its helper processes, and the
// logs that are kept by whatever runs the processes.
type Platform interface {
	// Resolve selects the installation that the command addresses, and replaces each of names with the name that it has
	// there. kinds are in order of precedence. If there are several, a job gets the prefix job/, and a process
	// ProcessPrefix. A name must be resolved only once.
	Resolve(c *cobra.Command, names []string, kinds ...Kind) error
	// ExplainUnknown returns why the edge does not know a resolved name, or nil if it cannot tell.
	ExplainUnknown(name string) error
	// Suggester returns the formatter for commands about the selected installation.
	Suggester() wire.Suggester

	// Processes lists the helper processes. ok is false unless the selected installation is a running local stack.
	Processes(ctx context.Context) (processes []Process, ok bool)
	// RestartProcess begins the restart of a helper process.
	RestartProcess(ctx context.Context, p Process) error
	// CopyLogs copies the log of a function, a process or a component to the output of c.
	CopyLogs(c *cobra.Command, kind Kind, name string, options logquery.Options) error
}

// resolve replaces names with what they mean in the working directory. A command that takes a name calls it before
// it connects, even if the name was omitted.
func (cs commandSet) resolve(c *cobra.Command, names []string, kinds ...Kind) error {
	if cs.platform == nil {
		return nil
	}
	return cs.platform.Resolve(c, names, kinds...)
}

// withFunction is withEdge for a command whose first argument, if any, names a function. It resolves that in place.
func (cs commandSet) withFunction(c *cobra.Command, args []string, action func(context.Context, *Edge) error) error {
	if err := cs.resolve(c, args[:min(len(args), 1)], KindFunction); err != nil {
		return err
	}
	return cs.withEdge(c, action)
}

// command formats a command that names nothing of the user's, such as `slimfaas ls`.
func (cs commandSet) command(line string) string {
	return wire.Suggester{Program: cs.program}.Command(line, "")
}

// suggester returns the formatter for commands with a resolved name.
func (cs commandSet) suggester() (suggest wire.Suggester) {
	if cs.platform != nil {
		suggest = cs.platform.Suggester()
	}
	suggest.Program = cmp.Or(suggest.Program, cs.program)
	return suggest
}

// hasSelection reports whether commands need flags, such as -n, to select this installation.
func (e *Edge) hasSelection() bool { return strings.HasPrefix(e.Suggest.Program, "slimfaas ") }

// programParameter returns the addition to overviewPath that makes the edge begin its suggested commands with program.
func programParameter(program string) string { return "&program=" + url.QueryEscape(program) }
