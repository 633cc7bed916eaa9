//go:build pages

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra/doc"
)

// With the build tag `pages`, running this program under the name "pages" (mainByProgramName is keyed by
// argv[0]) writes the manual pages and shell completions to the directory in its first argument.
// deploy/release puts them into archives and packages. The tag keeps the generator library out of the
// released binaries.
func init() {
	mainByProgramName["pages"] = func() {
		if err := writeManAndCompletion(os.Args[1]); err != nil {
			fmt.Fprintln(os.Stderr, "pages:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
}

func writeManAndCompletion(dir string) error {
	// No command is run, so the environment (nil) and the ports on which to look for SlimFaas do not matter.
	c := newRootCommand(nil, defaultPorts)
	c.InitDefaultCompletionCmd()
	c.DisableAutoGenTag = true // the tag contains the date, which would make the output irreproducible
	manDir, completionDir := filepath.Join(dir, "man"), filepath.Join(dir, "completion")
	// true includes the descriptions of commands and flags in the completions.
	return errors.Join(
		os.MkdirAll(manDir, 0o755), os.MkdirAll(completionDir, 0o755),
		doc.GenManTree(c, &doc.GenManHeader{Section: "1", Source: "SlimFaas", Manual: "SlimFaas"}, manDir),
		c.GenBashCompletionFileV2(filepath.Join(completionDir, "slimfaas.bash"), true),
		c.GenZshCompletionFile(filepath.Join(completionDir, "slimfaas.zsh")),
		c.GenFishCompletionFile(filepath.Join(completionDir, "slimfaas.fish"), true),
	)
}
