// Package operate implements the queue's subcommands for operators, such as status, add and backup. Online
// commands query or change a running cluster through its AdminService. Offline commands work on the data
// directory of a stopped node. See docs/operations/queue.md for examples.
package operate

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// Exit codes of the sub-commands.
const (
	ExitFailed   = 1 // the command was attempted and failed
	ExitUsage    = 2 // the command line is invalid; nothing was attempted
	ExitDegraded = 3 // status only: the cluster responds but is degraded
)

// ExitError is an error that carries an exit code.
type ExitError struct {
	Code int
	Err  error
}

func (f ExitError) Error() string { return f.Err.Error() }

// Unwrap returns the underlying error.
func (f ExitError) Unwrap() error { return f.Err }

// ExitStatus returns the exit code for the process. It implements program.ExitStatusError.
func (f ExitError) ExitStatus() int { return f.Code }

// usagef returns a formatted error with the exit code ExitUsage.
func usagef(format string, args ...any) error {
	return ExitError{ExitUsage, fmt.Errorf(format, args...)}
}

// Settings holds the settings of the node in whose environment the command runs. All of them may be empty,
// because flags can supply the values.
type Settings struct {
	Name, DataDir, SecretsDir string
	Members                   []raftnode.Member
	APIListenAddress          string // listen address of this node's API
	// ParseMember parses one member in the form NAME=HOST[:RAFT:API:ROUTES]. The last three are the ports for
	// Raft, for the API, and for the routes (connections) between the nodes' message bus servers.
	ParseMember func(string) (raftnode.Member, error)
	// FormatMembers formats members as a value for QUEUE_MEMBERS.
	FormatMembers func([]raftnode.Member) string
	// ElectionTimeout is QUEUE_ELECTION_TIMEOUT, or 0 for its default.
	ElectionTimeout time.Duration
	// Version is the version of this program.
	Version string
}

// Streams holds the standard streams of a command.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
}

// command is one sub-command.
type command struct {
	name, argsUsage, summary, help string
	run                            func(ctx context.Context, inv *invocation) error
}

// invocation holds the settings, streams, arguments and flag values of one run of a command.
type invocation struct {
	Settings
	Streams
	positionalArgs []string
	log            *slog.Logger

	// The remaining fields hold flag values, which newFlagSet describes. secretsDir and dataDir default to
	// the values in Settings. confirmedInstallationID is the cluster's ID, which the operator must give to
	// confirm a recovery.
	apiEndpoints, secretsDir, dataDir, confirmedInstallationID, transferTarget string
	jsonOutput, force, allowEvenVoters, printAsEnvValue, addAsNonVoter         bool
	salvageSource, namespace                                                   string
	keepOldData                                                                bool
	timeout                                                                    time.Duration
}

func allCommands() []command {
	return []command{
		{"status", "", "Show the health of the cluster and its nodes", statusHelp, runStatus},
		{"members", "", "List the members and their addresses", membersHelp, runMembers},
		{"add", "NAME=HOST[:RAFT:API:ROUTES] …", "Add nodes to the cluster", addHelp, runAdd},
		{"remove", "NAME …", "Remove nodes from the cluster", removeHelp, runRemove},
		{"replace", "OLD NEW=HOST[:RAFT:API:ROUTES]", "Replace a node with a new one", replaceHelp, runReplace},
		{"transfer", "", "Transfer leadership to another node", transferHelp, runTransfer},
		{"prestop", "", "Wait until the cluster can do without this node", preStopHelp, runPreStop},
		{"backup", "FILE", "Back up the complete state to a file", backupHelp, runBackup},
		{"restore", "FILE", "Restore a backup into an empty data directory (offline)", restoreHelp, runRestore},
		{"recover", "", "Recover from the loss of quorum with one node (offline)", recoverHelp, runRecover},
		{"inspect", "[PATH]", "Inspect a data directory or a backup (offline)", inspectHelp, runInspect},
	}
}

// Usage returns the list of commands for the program's help text.
func Usage() string {
	var b strings.Builder
	for _, c := range allCommands() {
		fmt.Fprintf(&b, "  queue %-11s %s\n", c.name, c.summary)
	}
	return b.String()
}

// CommandNames lists the sub-commands of this package.
func CommandNames() []string {
	var names []string
	for _, c := range allCommands() {
		names = append(names, c.name)
	}
	return names
}

func findCommand(name string) (command, bool) {
	for _, c := range allCommands() {
		if c.name == name {
			return c, true
		}
	}
	return command{}, false
}

// Run runs the subcommand named by args[0] with the remaining arguments.
func Run(ctx context.Context, args []string, settings Settings, streams Streams) error {
	command, ok := findCommand(args[0])
	if !ok {
		return usagef("unknown command %q", args[0])
	}
	inv := &invocation{
		Settings: settings,
		Streams:  streams,
		log:      slog.New(slog.NewTextHandler(streams.Err, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	flags := inv.newFlagSet(command)
	unparsedArgs := args[1:]
	for len(unparsedArgs) > 0 { // flags may follow positional arguments
		if err := flags.Parse(unparsedArgs); err != nil {
			if errors.Is(err, flag.ErrHelp) {
				return inv.printHelp(command, flags)
			}
			return usagef("queue %s: %w; see `queue %s --help`", command.name, err, command.name)
		}
		unparsedArgs = flags.Args()
		if len(unparsedArgs) > 0 {
			inv.positionalArgs, unparsedArgs = append(inv.positionalArgs, unparsedArgs[0]), unparsedArgs[1:]
		}
	}
	if err := command.run(ctx, inv); err != nil {
		return fmt.Errorf("%s: %w", command.name, err)
	}
	return nil
}

// newFlagSet returns the flags that command accepts, bound to the fields of inv.
func (inv *invocation) newFlagSet(command command) *flag.FlagSet {
	f := flag.NewFlagSet(command.name, flag.ContinueOnError)
	f.SetOutput(io.Discard)
	offline := command.name == "restore" || command.name == "recover" || command.name == "inspect"
	if offline {
		f.StringVar(&inv.dataDir, "data-dir", inv.DataDir, "the data `directory` (QUEUE_DATA_DIR)")
	} else {
		f.StringVar(&inv.apiEndpoints, "api", "",
			"comma-separated node addresses, as host:port or URLs (default: QUEUE_MEMBERS and QUEUE_API_ADDRESS)")
		f.StringVar(&inv.secretsDir, "secrets", inv.SecretsDir,
			"`directory` with token-queue, and the certificates when internal links use TLS (QUEUE_SECRETS_DIR)")
		inv.timeout = defaultTimeout(command.name)
		f.Var((*userinput.DurationFlag)(&inv.timeout), "wait", "`duration` for which to retry before giving up")
	}
	switch command.name {
	case "status", "inspect":
		f.BoolVar(&inv.jsonOutput, "json", false, "print JSON")
	case "members":
		f.BoolVar(&inv.jsonOutput, "json", false, "print JSON")
		f.BoolVar(&inv.printAsEnvValue, "env", false, "print a value for QUEUE_MEMBERS")
	case "add":
		f.BoolVar(&inv.allowEvenVoters, "allow-even", false, "allow an even number of voters")
		f.BoolVar(&inv.addAsNonVoter, "non-voter", false, "add the nodes as non-voters")
	case "remove":
		f.BoolVar(&inv.allowEvenVoters, "allow-even", false, "allow an even number of voters")
		f.BoolVar(&inv.force, "force", false, "remove even if the remaining voters do not respond")
	case "replace":
		f.BoolVar(&inv.allowEvenVoters, "allow-even", false, "allow replacing a node in a cluster of fewer than three voters")
	case "transfer":
		f.StringVar(&inv.transferTarget, "to", "",
			"`name` of the voter to make leader (default: any voter that keeps up)")
	case "backup":
		f.BoolVar(&inv.force, "force", false, "replace FILE if it exists")
		f.StringVar(&inv.namespace, "namespace", "", "Kubernetes `namespace` of SlimFaas (requires kubectl)")
		f.StringVar(&inv.namespace, "n", "", "short for --`namespace`")
		f.StringVar(&inv.salvageSource, "salvage", "",
			"save what is intact at this `path`: a damaged backup, or the data directory of a stopped node")
	case "restore":
		f.BoolVar(&inv.keepOldData, "move-aside", false, "move existing data to a subdirectory instead of refusing it")
	case "recover":
		f.StringVar(&inv.confirmedInstallationID, "installation", "",
			"confirm with this installation `ID` instead of at the prompt")
	}
	return f
}

func defaultTimeout(commandName string) time.Duration {
	switch commandName {
	case "status", "members":
		return 3 * time.Second
	case "transfer":
		return 15 * time.Second
	case "prestop":
		return 45 * time.Second
	case "backup":
		return time.Hour
	}
	return 5 * time.Minute
}

func (inv *invocation) printHelp(command command, flags *flag.FlagSet) error {
	fmt.Fprintf(inv.Out, "queue %s %s\n\n%s\nFlags:\n", command.name, command.argsUsage, command.help)
	flags.SetOutput(inv.Out)
	flags.PrintDefaults()
	fmt.Fprintf(inv.Out, "\nExit status: 0 success, 1 failure, 2 usage error%s.\n"+
		"See https://github.com/slimfaas/slimfaas/blob/main/docs/operations/queue.md\n",
		map[bool]string{true: ", 3 cluster degraded"}[command.name == "status"])
	return nil
}

// printLine writes one formatted line to standard output.
func (inv *invocation) printLine(format string, args ...any) {
	fmt.Fprintf(inv.Out, format+"\n", args...)
}

// requireNoArgs returns a usage error if there are positional arguments.
func (inv *invocation) requireNoArgs() error {
	if len(inv.positionalArgs) > 0 {
		return usagef("unexpected argument %q", inv.positionalArgs[0])
	}
	return nil
}

// fileArg returns the only positional argument, or a usage error if there is not exactly one.
func (inv *invocation) fileArg() (string, error) {
	if len(inv.positionalArgs) != 1 {
		return "", usagef("expected one FILE, got %d arguments", len(inv.positionalArgs))
	}
	return inv.positionalArgs[0], nil
}
