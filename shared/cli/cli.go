// Package cli has the commands with which people ask an edge: `slimfaas` has them on a person's machine, and edge in its container.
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

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/printable"
	"github.com/slimfaas/slimfaas/shared/program"
)

// Connect finds the edge that the commands ask. It runs after the command line was understood, and never for --help.
type Connect func(ctx context.Context) (*Edge, error)

// New is the command called name, with all commands that ask an edge. More can be added to it.
func New(name, short string, connect Connect) *cobra.Command {
	root := Group(&cobra.Command{Use: name, Short: short})
	root.AddGroup(&cobra.Group{ID: functions, Title: "Functions:"}, &cobra.Group{ID: stored, Title: "What the queue keeps:"}, &cobra.Group{ID: system, Title: "The system:"})
	a := asker{connect: connect}
	root.AddCommand(
		a.list(), a.top(), a.explain(), a.wake(), a.sleep(), a.scale(), a.restart(), a.pause(), a.resume(), a.wakeAll(),
		a.call(), a.publish(),
		a.calls(), a.deadLetters(), a.run(), a.jobs(), a.data(), a.lock(), a.history(), a.savings(),
		a.logs(), a.cluster(),
	)
	for _, c := range root.Commands() {
		c.Example = called(root, c.Example)
	}
	return root
}

// called gives a text the name of the program that runs. All texts are written for slimfaas.
func called(root *cobra.Command, text string) string {
	return strings.NewReplacer("`slimfaas ", "`"+root.Name()+" ", "  slimfaas ", "  "+root.Name()+" ").Replace(text)
}

// told is an error as the person reads it.
type told struct {
	text string
	error
}

func (t told) Error() string { return t.text }
func (t told) Unwrap() error { return t.error }

// Groups of commands in the help.
const (
	functions = "functions"
	stored    = "stored"
	system    = "system"
)

// System is the group for commands about SlimFaas itself.
const System = system

// Group makes a command that is there for its sub-commands: alone it shows its help, and with a word that it does not know it names a
// similar one.
func Group(c *cobra.Command) *cobra.Command {
	c.Args = cobra.ArbitraryArgs
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return c.Help()
		}
		return Unknown(c, args[0])
	}
	return c
}

// Unknown is the error of a sub-command that there is not.
func Unknown(c *cobra.Command, word string) error {
	c.SuggestionsMinimumDistance = 2 // letters
	if similar := c.SuggestionsFor(word); len(similar) > 0 {
		if whole := slices.IndexFunc(similar, func(name string) bool { return strings.HasPrefix(word, name) }); whole > 0 { // the likeliest
			similar[0], similar[whole] = similar[whole], similar[0]
		}
		return program.Misusef("there is no command %q; did you mean %s?", word, strings.Join(similar, " or "))
	}
	return program.Misusef("there is no command %q; `%s --help` lists them", word, c.CommandPath())
}

// Run runs one command line. The error is one line: it begins with the command and says what to do. It is a program.Failure where the
// command line is wrong.
func Run(ctx context.Context, root *cobra.Command, args []string, t program.Terminal) error {
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return program.Misusef("%w; `%s --help` shows what there is", err, c.CommandPath())
	})
	root.SetArgs(append([]string{}, twoDashes(root, args)...)) // nil would be those of the process
	root.SetIn(t.In)
	root.SetOut(t.Out)
	root.SetErr(t.Err)
	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		return nil
	}
	words := strings.Fields(c.CommandPath())
	return told{strings.Join(words[:min(len(words), 2)], " ") + ": " + called(root, err.Error()), err}
}

// Main runs one command line, tells its error, and returns what the process ends with.
func Main(ctx context.Context, root *cobra.Command, args []string, t program.Terminal) int {
	err := Run(ctx, root, args, t)
	if err == nil {
		return program.ExitOK
	}
	if ctx.Err() == nil || !errors.Is(err, context.Canceled) { // who types Ctrl-C knows it
		fmt.Fprintln(t.Err, err)
	}
	var failure program.Failure
	if errors.As(err, &failure) {
		return failure.ExitStatus()
	}
	return program.ExitError
}

// Words checks how many words a command got. missing says what to write where there are too few.
func Words(least, most int, missing string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return program.Misusef("%s", missing)
		case len(args) > most:
			return program.Misusef("%q is one word too many; `%s --help` shows what there is", args[most], c.CommandPath())
		}
		return nil
	}
}

// JSONFlag gives a command --json, and says whether it was used.
func JSONFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("json", false, "print JSON, for scripts")
}

// PrintJSON prints a value, or JSON as it came, indented.
func PrintJSON(out io.Writer, v any) error {
	encoder := json.NewEncoder(out)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		return fmt.Errorf("printing JSON: %w", err)
	}
	return nil
}

// Table prints rows in columns, as many as the first row has. Of a cell nothing reaches the terminal that it would obey.
func Table(out io.Writer, rows [][]string) error {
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
