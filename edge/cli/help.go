package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// HelpGroupSystem is the ID of the help group for commands about SlimFaas itself.
const HelpGroupSystem = helpGroupSystem

const helpGroupSystem = "system"

// repositoryURL is the base URL of links to the documentation.
const repositoryURL = "https://github.com/slimfaas/slimfaas/blob/main/"

// helpGroups lists the commands by task, in the order in which --help shows them.
var helpGroups = []struct {
	id, title string
	commands  []string
}{
	{"run", "Run applications on this machine:", []string{"up", "down", "init", "files"}},
	{"inspect", "Inspect:", []string{"ls", "get", "top", "open", "history", "savings"}},
	{"troubleshoot", "Troubleshoot:", []string{"doctor", "explain", "logs", "dead-letters", "validate"}},
	{"call", "Call functions and run jobs:", []string{"call", "calls", "publish", "streams", "run", "jobs"}},
	{"control", "Control replicas:", []string{"wake", "sleep", "scale", "restart", "pause", "resume"}},
	{"stored", "Store data:", []string{"data", "lock"}},
	{helpGroupSystem, "Manage the installation:", []string{
		"cluster", "workers", "hosts", "names", "namespaces", "wake-all", "local",
	}},
}

// Cobra's only switch for listing commands in the order in which they were added is global.
func init() { cobra.EnableCommandSorting = false }

// OrganizeHelp groups and orders the commands of root by task. Call it again after adding commands to the result
// of New.
func OrganizeHelp(root *cobra.Command) {
	remaining := slices.Clone(root.Commands())
	root.RemoveCommand(remaining...)
	var groups []*cobra.Group
	for _, group := range helpGroups {
		for _, name := range group.commands {
			i := slices.IndexFunc(remaining, func(c *cobra.Command) bool { return c.Name() == name })
			if i < 0 {
				continue
			}
			if len(groups) == 0 || groups[len(groups)-1].ID != group.id {
				groups = append(groups, &cobra.Group{ID: group.id, Title: group.title})
			}
			remaining[i].GroupID = group.id
			root.AddCommand(remaining[i])
			remaining = slices.Delete(remaining, i, i+1)
		}
	}
	root.AddCommand(remaining...)
	// Cobra cannot remove or insert a group, so existing entries are overwritten. Commands are only ever added.
	for i, group := range groups {
		if i < len(root.Groups()) {
			*root.Groups()[i] = *group
		} else {
			root.AddGroup(group)
		}
	}
}

// usePlainBooleanFlags makes the help of all commands below root show --json instead of pflag's --json[=true|false].
func usePlainBooleanFlags(root *cobra.Command) {
	writeUsage := root.UsageFunc()
	root.SetUsageFunc(func(c *cobra.Command) error {
		hideBooleanType := func(flag *pflag.Flag) {
			if flag.Value.Type() == "bool" {
				flag.Value = struct{ pflag.Value }{flag.Value} // without IsBoolFlag, for which pflag prints the suffix
			}
		}
		c.LocalFlags().VisitAll(hideBooleanType)
		c.InheritedFlags().VisitAll(hideBooleanType)
		return writeUsage(c)
	})
}

// examples returns the Example of a command, with the program's name before each line.
func (cs commandSet) examples(lines ...string) string {
	prefix := "  " + cs.program + " "
	return prefix + strings.Join(lines, "\n"+prefix)
}
