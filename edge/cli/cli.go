// Package cli implements the commands that query and control SlimFaas, such as ls, call and logs. They use
// the HTTP API of an edge, the proxy that receives calls to functions. Both the slimfaas tool and the edge
// binary offer them.
package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// Connect is a callback that locates the edge and returns a client for it. It is called after the command
// line has been parsed, and never for --help.
type Connect func(ctx context.Context) (*Edge, error)

// New returns a root command with the given name, the one-line description short, and all subcommands that
// talk to an edge. The caller may add more.
func New(name, short string, connect Connect) *cobra.Command {
	return NewWithPlatform(name, short, connect, nil)
}

// NewWithPlatform is like New for a program that also knows what runs the installation. platform may be nil.
func NewWithPlatform(name, short string, connect Connect, platform Platform) *cobra.Command {
	root := AsParentCommand(&cobra.Command{Use: name, Short: short})
	cs := commandSet{program: name, connect: connect, platform: platform}
	root.AddCommand(
		cs.listCommand(listWithProcesses), cs.getCommand(), cs.functionsCommand(),
		cs.topCommand(), cs.explainCommand(), cs.wakeCommand(), cs.sleepCommand(), cs.scaleCommand(),
		cs.restartCommand(), cs.pauseCommand(), cs.resumeCommand(), cs.wakeAllCommand(),
		cs.callCommand(), cs.publishCommand(), cs.streamsCommand(),
		cs.callsNoun(), cs.deadLettersCommand(), cs.runCommand(), cs.jobsNoun(), cs.workersCommand(), cs.dataCommand(),
		cs.hostsCommand(), cs.namesCommand(), cs.namespacesCommand(),
		cs.lockCommand(), cs.historyCommand(), cs.savingsCommand(),
		cs.logsCommand(), cs.clusterCommand(), cs.doctorCommand(),
	)
	for _, noun := range root.Commands() {
		addSynonyms(noun)
	}
	OrganizeHelp(root)
	return root
}

// AsParentCommand configures c as a parent of subcommands and returns it. Without arguments it prints its help, and for
// an unknown subcommand it suggests a similar one.
func AsParentCommand(c *cobra.Command) *cobra.Command {
	c.Args = cobra.ArbitraryArgs
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return c.Help()
		}
		return UnknownCommandError(c, args[0])
	}
	return c
}

// UnknownCommandError returns the usage error for an unknown subcommand of c, with suggestions if there are
// any.
func UnknownCommandError(c *cobra.Command, word string) error {
	c.SuggestionsMinimumDistance = 2 // maximum edit distance
	var similar []string
	for _, sub := range c.Commands() {
		if slices.Contains(sub.SuggestFor, word) {
			similar = append(similar, sub.Name())
		}
	}
	if len(similar) == 0 { // a command with the same meaning beats one with a similar spelling
		similar = c.SuggestionsFor(word)
	}
	if len(similar) > 0 {
		// A command that is a prefix of the input is the likeliest match, so it is listed first.
		if prefixMatch := slices.IndexFunc(similar, func(name string) bool {
			return strings.HasPrefix(word, name)
		}); prefixMatch > 0 {
			similar[0], similar[prefixMatch] = similar[prefixMatch], similar[0]
		}
		return program.UsageErrorf("unknown command %q; did you mean %s?", word, strings.Join(similar, " or "))
	}
	return program.UsageErrorf("unknown command %q; run `%s --help` for a list", word, c.CommandPath())
}

// Run executes one command line. The returned error is a single line that starts with the command's name and
// says what to do. A usage error wraps a program.ExitStatusError.
func Run(ctx context.Context, root *cobra.Command, args []string, t program.Terminal) error {
	root.SilenceErrors = true
	root.SilenceUsage = true
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return program.UsageErrorf("%w; run `%s --help` for usage", err, c.CommandPath())
	})
	usePlainBooleanFlags(root)
	root.SetArgs(append([]string{}, normalizeLongFlags(root, args)...)) // with nil, cobra would use os.Args
	root.SetIn(t.In)
	root.SetOut(t.Out)
	root.SetErr(t.Err)
	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		return nil
	}
	words := strings.Fields(c.CommandPath())
	return fmt.Errorf("%s: %w", strings.Join(words[:min(len(words), 2)], " "), err)
}

// Main executes one command line, prints its error if there is one, and returns the exit status.
func Main(ctx context.Context, root *cobra.Command, args []string, t program.Terminal) int {
	err := Run(ctx, root, args, t)
	if err == nil {
		return program.ExitOK
	}
	if ctx.Err() == nil || !errors.Is(err, context.Canceled) { // Ctrl-C needs no message
		fmt.Fprintln(t.Err, err)
	}
	if failure, ok := errors.AsType[program.ExitStatusError](err); ok {
		return failure.ExitStatus()
	}
	return program.ExitError
}

// ArgsBetween returns a validator that accepts minArgs to maxArgs positional arguments. If there are too few,
// the error is tooFewMessage.
func ArgsBetween(minArgs, maxArgs int, tooFewMessage string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		switch {
		case len(args) < minArgs:
			return program.UsageErrorf("%s", tooFewMessage)
		case len(args) > maxArgs:
			return program.UsageErrorf("unexpected argument %q; run `%s --help` for usage", args[maxArgs], c.CommandPath())
		}
		return nil
	}
}

// JSONFlag adds the flags --json and --output (-o) to c, and returns a pointer to whether JSON was requested.
func JSONFlag(c *cobra.Command) *bool {
	shorthand := "o"
	if c.Flags().ShorthandLookup(shorthand) != nil {
		shorthand = ""
	}
	if c.Flags().Lookup("output") == nil {
		c.Flags().VarP(outputFlag{c}, "output", shorthand, "output format: json")
	}
	return c.Flags().Bool("json", false, "print JSON (same as --output json)")
}

// durationFlag adds a flag to c that accepts the same durations as annotations do, such as 1d.
func durationFlag(c *cobra.Command, name string, value time.Duration, usage string) *time.Duration {
	c.Flags().Var((*userinput.DurationFlag)(&value), name, usage)
	return &value
}

// PrintJSON prints v, which may be a json.RawMessage, as indented JSON.
func PrintJSON(out io.Writer, v any) error {
	encoder := json.NewEncoder(out)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		return fmt.Errorf("printing JSON: %w", err)
	}
	return nil
}

// PrintTable prints rows as aligned columns. The first row determines the number of columns. Control characters in
// cells are escaped.
func PrintTable(out io.Writer, rows [][]string) error {
	var text bytes.Buffer
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		for i := range row {
			row[i] = printable.Escape(row[i])
		}
		fmt.Fprintln(table, strings.Join(row, "\t")+strings.Repeat("\t", len(rows[0])-len(row)))
	}
	if err := table.Flush(); err != nil {
		return fmt.Errorf("making a table: %w", err)
	}
	for line := range strings.Lines(text.String()) {
		fmt.Fprintln(out, strings.TrimRight(line, " \n"))
	}
	return nil
}
