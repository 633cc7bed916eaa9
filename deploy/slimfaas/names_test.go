package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestEveryCommandWithANameTranslatesIt(t *testing.T) {
	var check func(c *cobra.Command)
	check = func(c *cobra.Command) {
		p, ok := findNameParameter(c)
		if !ok && (strings.Contains(c.Use, "FUNCTION") || strings.Contains(c.Use, "JOB")) {
			t.Errorf("%q would reach another project", c.Use)
		}
		if (p.index == 1) != (c.Name() == "replay") {
			t.Errorf("%q has its name at index %d", c.Use, p.index)
		}
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	check(newRootCommand(nil, nil))
}
