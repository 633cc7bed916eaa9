package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// kindByPrefix has the spellings of KIND in the argument KIND/NAME.
var kindByPrefix = map[string]string{
	"function": statedir.FunctionKind, "functions": statedir.FunctionKind, "fn": statedir.FunctionKind,
	"job": statedir.JobKind, "jobs": statedir.JobKind, "process": statedir.ProcessKind,
}

// Resolve implements cli.Platform.
func (connector *edgeConnector) Resolve(c *cobra.Command, names []string, kinds ...cli.Kind) error {
	var bareNames, kindNames []string
	for _, name := range names {
		bareNames = append(bareNames, name[strings.IndexByte(name, '/')+1:])
	}
	for _, kind := range kinds {
		kindNames = append(kindNames, string(kind))
	}
	chosen, err := connector.choose(c.Context(), bareNames...)
	if err != nil || chosen.stack == nil {
		return err
	}
	chosen.url = chosen.stack.url // the names are translated here, so the edge must not do that again
	chosen.stack.unknownNameErrs = map[string]error{}
	for i, name := range names {
		names[i], err = chosen.stack.translate(name, kindNames, c.ErrOrStderr())
		if err != nil {
			return err
		}
	}
	return nil
}

// ExplainUnknown implements cli.Platform.
func (connector *edgeConnector) ExplainUnknown(name string) error {
	stack := connector.chosenStack()
	if stack != nil {
		return stack.unknownNameErrs[name[strings.IndexByte(name, '/')+1:]]
	}
	if chosen := connector.chosen; chosen != nil && *chosen == (installation{}) && local.ServiceHasState() {
		return local.WithServiceAdvice(fmt.Errorf("function or job %q %w; `slimfaas ls` lists the functions, "+
			"but shows processes only to the user who runs them", name, cli.ErrUnknownName))
	}
	return nil
}

// Suggester implements cli.Platform.
func (connector *edgeConnector) Suggester() wire.Suggester {
	switch chosen := connector.chosen; {
	case chosen == nil:
	case chosen.namespace != "":
		return wire.Suggester{Program: "slimfaas -n " + chosen.namespace}
	case chosen.stack != nil && chosen.stack.scope != nil:
		return wire.Suggester{AmbiguousNames: chosen.stack.scope.AmbiguousNames()}
	}
	return wire.Suggester{}
}

// translate returns the stack's form of an argument NAME or KIND/NAME, and reports a changed name to stderr. The result
// starts with cli.ProcessPrefix if it names a process.
func (t *localTarget) translate(arg string, kinds []string, stderr io.Writer) (string, error) {
	name := arg
	if kind, rest, _ := strings.Cut(arg, "/"); rest != "" && kindByPrefix[kind] != "" {
		name = rest
		kinds = []string{kindByPrefix[kind]}
	}
	prefix := strings.TrimSuffix(arg, name)
	entry := statedir.NameEntry{Name: name}
	if t.scope != nil {
		var err error
		entry, err = t.scope.Resolve(name, kinds)
		if err != nil {
			return "", err
		}
	}
	if entry.Kind != "" && entry.Name != entry.DeclaredName {
		fmt.Fprintf(stderr, "using %s, this project's %s %s\n", entry.Name, entry.Kind, entry.DeclaredName)
	}
	isProcess := slices.ContainsFunc(listProcesses(t.Status), func(p cli.Process) bool { return p.Name == entry.Name })
	isFunction := slices.ContainsFunc(t.Status.Workloads, func(w wire.LocalWorkload) bool { return w.Name == entry.Name })
	if entry.Kind != "" && !isFunction { // a similar name would be that of another project
		t.unknownNameErrs[entry.Name] = fmt.Errorf("the %s %s of %s is not running: start it with `slimfaas up`",
			entry.Kind, entry.DeclaredName, entry.ProjectDir)
	} else if isProcess {
		t.unknownNameErrs[entry.Name] = fmt.Errorf("%s is a process, which runs as long as its project; "+
			"only ls, logs and restart apply to it", name)
	}
	switch {
	case len(kinds) == 1:
	case entry.Kind == statedir.JobKind:
		prefix = "job/"
	case entry.Kind == statedir.ProcessKind, entry.Kind == "" && isProcess && !isFunction:
		prefix = cli.ProcessPrefix
	}
	return prefix + entry.Name, nil
}
