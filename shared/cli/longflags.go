package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// normalizeLongFlags rewrites single-dash long flags, as in `-for 5s`, to two dashes, so that both spellings
// are accepted as they are by the Go tools.
func normalizeLongFlags(root *cobra.Command, args []string) []string {
	for {
		next := addMissingDashes(commandFlags(root, args), args)
		if slices.Equal(next, args) {
			return next
		}
		args = next // a flag such as -namespace may have hidden the command's name
	}
}

// commandFlags returns the flags of the subcommand that args select.
func commandFlags(root *cobra.Command, args []string) *pflag.FlagSet {
	c, _, err := root.Find(args)
	if err != nil || c == nil {
		c = root
	}
	c.InitDefaultHelpFlag()
	c.InheritedFlags() // merges them into Flags as a side effect
	return c.Flags()
}

// addMissingDashes makes one pass over args and adds the second dash to each long flag in flags. Flag values
// and everything after `--` are left unchanged.
func addMissingDashes(flags *pflag.FlagSet, args []string) []string {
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
			flag, hasValue = lastShorthand(flags, word)
		}
		if flag != nil && !hasValue && flag.NoOptDefVal == "" {
			i++ // skip the flag's value
		}
	}
	return out
}

// lastShorthand returns the last flag in a cluster of one-letter flags such as -if, and reports whether the
// flag's value is part of the same argument.
func lastShorthand(flags *pflag.FlagSet, letters string) (flag *pflag.Flag, hasValue bool) {
	for i := range len(letters) {
		flag = flags.ShorthandLookup(letters[i : i+1])
		if flag == nil || flag.NoOptDefVal == "" {
			return flag, i < len(letters)-1
		}
	}
	return flag, false
}
