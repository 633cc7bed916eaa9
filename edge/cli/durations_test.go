package cli

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestDurationFlagsAcceptDaysAndNeedAUnit(t *testing.T) {
	for commands := []*cobra.Command{New("slimfaas", "", nil)}; len(commands) > 0; commands = commands[1:] {
		c := commands[0]
		commands = append(commands, c.Commands()...)
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() != "duration" {
				return
			}
			if err := f.Value.Set("1d"); err != nil || f.Value.String() != "24h0m0s" || f.Value.Set("5") == nil {
				t.Errorf("%s --%s: got %s and %v", c.CommandPath(), f.Name, f.Value, err)
			}
		})
	}
}
