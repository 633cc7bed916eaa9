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
		rewritten := addMissingDashes(commandFlags(root, args), args)
		if slices.Equal(rewritten, args) {
			return rewritten
		}
		// Repeat, because the value of a flag that was not yet recognized, such as -namespace, may have been
		// mistaken for the subcommand.
		args = rewritten
	}
}

// commandFlags returns the flags of the subcommand that args select.
func commandFlags(root *cobra.Command, args []string) *pflag.FlagSet {
	c, _, err := root.Find(args)
	if err != nil || c == nil {
		c = root
	}
	c.InitDefaultHelpFlag()
	c.InheritedFlags() // called for its side effect of merging the parents' flags into c.Flags()
	return c.Flags()
}

// addMissingDashes makes one pass over args and adds the second dash to each long flag in flags. Flag values
// and everything after `--` are left unchanged.
func addMissingDashes(flags *pflag.FlagSet, args []string) []string {
	rewritten := slices.Clone(args)
	for i := 0; i < len(rewritten) && rewritten[i] != "--"; i++ {
		word, hasTwoDashes := strings.CutPrefix(rewritten[i], "--")
		if !hasTwoDashes {
			var hasOneDash bool
			word, hasOneDash = strings.CutPrefix(word, "-")
			if !hasOneDash || word == "" {
				continue
			}
		}
		name, _, hasValue := strings.Cut(word, "=")
		flag := flags.Lookup(name)
		switch {
		case hasTwoDashes:
		case len(name) > 1 && flag != nil:
			rewritten[i] = "--" + word
		default:
			flag, hasValue = lastShorthand(flags, word)
		}
		// An empty NoOptDefVal means that the flag requires a value, which is then the next argument.
		if flag != nil && !hasValue && flag.NoOptDefVal == "" {
			i++ // skip the flag's value
		}
	}
	return rewritten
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
