package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestHelpMatchesGoldenFile(t *testing.T) {
	_, out, _ := runCLI(t, nil, "--help")
	testkit.CompareOutput(t, "testdata/help.golden", out)
}

var shellWordPattern = regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)

// splitExample returns the arguments of the slimfaas command in an example line, or nil if it has none.
func splitExample(line string) []string {
	words := shellWordPattern.FindAllString(line, -1)
	start := slices.Index(words, "slimfaas")
	if start < 0 {
		return nil
	}
	var args []string
	for _, word := range words[start+1:] {
		if slices.Contains([]string{"#", ">", "<", "|", "&&", "||"}, word) {
			break
		}
		args = append(args, strings.Trim(word, `'"`))
	}
	return args
}

// parseExample checks args against the real flags and argument rules, and returns the selected command's path.
func parseExample(args []string) (commandPath string, err error) {
	c, rest, err := newRootCommand(nil, nil).Find(args)
	if err == nil {
		err = c.ParseFlags(rest)
	}
	if err == nil {
		err = c.ValidateFlagGroups()
	}
	if err == nil {
		err = c.ValidateArgs(c.Flags().Args())
	}
	return c.CommandPath(), err
}

func TestEveryCommandHasGroupAndValidExample(t *testing.T) {
	var check func(parent *cobra.Command)
	check = func(parent *cobra.Command) {
		for _, c := range parent.Commands() {
			check(c)
			if c.Hidden && c.Example == "" {
				continue
			}
			if !c.Hidden && !parent.HasParent() && c.GroupID == "" {
				t.Errorf("%s is in no help group", c.CommandPath())
			}
			isShown := false
			for line := range strings.Lines(c.Example) {
				args := splitExample(line)
				if args == nil {
					continue
				}
				commandPath, err := parseExample(args)
				if err != nil {
					t.Errorf("example of %s: %s: %v", c.CommandPath(), strings.TrimSpace(line), err)
				}
				isShown = isShown || strings.HasPrefix(commandPath+" ", c.CommandPath()+" ")
			}
			if !isShown || c.Short == "" {
				t.Errorf("%s lacks an example or a description", c.CommandPath())
			}
		}
	}
	check(newRootCommand(nil, nil))
}

func TestEveryNounHasListAndDelete(t *testing.T) {
	root := newRootCommand(nil, nil)
	for _, noun := range []string{"functions", "calls", "jobs", "dead-letters", "data", "workers", "streams"} {
		for _, verb := range []string{"ls", "list", "rm", "delete"} {
			if _, rest, err := root.Find([]string{noun, verb}); err != nil || len(rest) > 0 {
				t.Errorf("slimfaas %s %s is not a command", noun, verb)
			}
		}
	}
}
