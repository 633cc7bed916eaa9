package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// twoDashes writes long flags with two dashes where a command line has one, as in `-for 5s`: both are taken, as Go's
// own programs do.
func twoDashes(root *cobra.Command, args []string) []string {
	for {
		next := dashed(flagsOf(root, args), args)
		if slices.Equal(next, args) {
			return next
		}
		args = next // a flag before the command's name, such as -namespace, has hidden the command
	}
}

// flagsOf the command that a command line names.
func flagsOf(root *cobra.Command, args []string) *pflag.FlagSet {
	c, _, err := root.Find(args)
	if err != nil || c == nil {
		c = root
	}
	c.InitDefaultHelpFlag()
	c.InheritedFlags() // makes them part of Flags
	return c.Flags()
}

// dashed is one look at a command line. What follows a flag as its value stays as it is, and so does everything behind
// `--`.
func dashed(flags *pflag.FlagSet, args []string) []string {
	out := slices.Clone(args)
	for i := 0; i < len(out) && out[i] != "--"; i++ {
		word, long := strings.CutPrefix(out[i], "--")
		if !long {
			var short bool
			word, short = strings.CutPrefix(word, "-")
			if !short || word == "" {
				continue
			}
		}
		name, _, hasValue := strings.Cut(word, "=")
		flag := flags.Lookup(name)
		switch {
		case long:
		case len(name) > 1 && flag != nil:
			out[i] = "--" + word
		default:
			flag, hasValue = lastOf(flags, word)
		}
		if flag != nil && !hasValue && flag.NoOptDefVal == "" {
			i++ // its value
		}
	}
	return out
}

// lastOf several flags of one letter, as in -if, and whether its value stands in the same word.
func lastOf(flags *pflag.FlagSet, letters string) (flag *pflag.Flag, hasValue bool) {
	for i := range len(letters) {
		flag = flags.ShorthandLookup(letters[i : i+1])
		if flag == nil || flag.NoOptDefVal == "" {
			return flag, i < len(letters)-1
		}
	}
	return flag, false
}
