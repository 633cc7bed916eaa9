package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"
)

// Unknown returns the usage error for an unknown subcommand of c, with suggestions if there are any. It is
// the former name of UnknownCommandError.
//
// Deprecated: Use UnknownCommandError.
func Unknown(c *cobra.Command, word string) error {
	return UnknownCommandError(c, word)
}

// Words returns a validator that accepts minArgs to maxArgs positional arguments. It is the former name of
// ArgsBetween.
//
// Deprecated: Use ArgsBetween.
func Words(minArgs, maxArgs int, tooFewMessage string) cobra.PositionalArgs {
	return ArgsBetween(minArgs, maxArgs, tooFewMessage)
}

// Variables returns the proxy's address and the API key, which are SLIMFAAS_URL and SLIMFAAS_API_KEY in
// environ. It is the former name of EdgeFromEnv.
//
// Deprecated: Use EdgeFromEnv.
func Variables(environ []string) (address, key string) {
	return EdgeFromEnv(environ)
}

// Ask sends a request to the edge (the SlimFaas proxy, for which e is an HTTP client) with input as its JSON
// body, and decodes the JSON response into the value into. header holds alternating names and values. It is
// the former name of DoJSON.
//
// Deprecated: Use DoJSON.
func (e *Edge) Ask(ctx context.Context, method, path string, input, into any, header ...string) error {
	return e.DoJSON(ctx, method, path, input, into, header...)
}

// Elsewhere reports whether an error from Edge.Logs means that no edge can serve the log, so that it must be
// fetched from the process's supervisor or orchestrator. It is the former name of IsLogsUnavailable.
//
// Deprecated: Use IsLogsUnavailable.
func Elsewhere(err error) bool {
	return IsLogsUnavailable(err)
}

// NoSuch returns the error for a function that does not exist, and suggests the most similar name. It is the
// former name of UnknownFunctionError.
//
// Deprecated: Use UnknownFunctionError.
func (e *Edge) NoSuch(ctx context.Context, name string) error {
	return e.UnknownFunctionError(ctx, name)
}

// System is the ID of the help group for commands about SlimFaas itself. It is the former name of
// HelpGroupSystem.
//
// Deprecated: Use HelpGroupSystem.
const System = HelpGroupSystem

// Group configures c as a parent of subcommands and returns it. It is the former name of AsParentCommand.
//
// Deprecated: Use AsParentCommand.
func Group(c *cobra.Command) *cobra.Command {
	return AsParentCommand(c)
}

// Table prints rows as aligned columns. It is the former name of PrintTable.
//
// Deprecated: Use PrintTable.
func Table(out io.Writer, rows [][]string) error {
	return PrintTable(out, rows)
}
