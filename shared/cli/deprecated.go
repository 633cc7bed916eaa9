package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"
)

// Unknown is the former name of UnknownCommandError.
//
// Deprecated: Use UnknownCommandError.
func Unknown(c *cobra.Command, word string) error {
	return UnknownCommandError(c, word)
}

// Words is the former name of ArgsBetween.
//
// Deprecated: Use ArgsBetween.
func Words(minArgs, maxArgs int, tooFewMessage string) cobra.PositionalArgs {
	return ArgsBetween(minArgs, maxArgs, tooFewMessage)
}

// Variables is the former name of EdgeFromEnv.
//
// Deprecated: Use EdgeFromEnv.
func Variables(environ []string) (address, key string) {
	return EdgeFromEnv(environ)
}

// Ask is the former name of DoJSON.
//
// Deprecated: Use DoJSON.
func (e *Edge) Ask(ctx context.Context, method, path string, input, into any, header ...string) error {
	return e.DoJSON(ctx, method, path, input, into, header...)
}

// Elsewhere is the former name of IsLogsUnavailable.
//
// Deprecated: Use IsLogsUnavailable.
func Elsewhere(err error) bool {
	return IsLogsUnavailable(err)
}

// NoSuch is the former name of UnknownFunctionError.
//
// Deprecated: Use UnknownFunctionError.
func (e *Edge) NoSuch(ctx context.Context, name string) error {
	return e.UnknownFunctionError(ctx, name)
}

// System is the former name of HelpGroupSystem.
//
// Deprecated: Use HelpGroupSystem.
const System = HelpGroupSystem

// Group is the former name of AsParentCommand.
//
// Deprecated: Use AsParentCommand.
func Group(c *cobra.Command) *cobra.Command {
	return AsParentCommand(c)
}

// Table is the former name of PrintTable.
//
// Deprecated: Use PrintTable.
func Table(out io.Writer, rows [][]string) error {
	return PrintTable(out, rows)
}
