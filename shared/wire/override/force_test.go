package override_test

import (
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

func TestForceAppliesOnlyToItsOwnOverride(t *testing.T) {
	t.Parallel()
	mark := &wire.Override{Function: override.ForceOp("f", 0, time.Minute).GetSetScale().GetFunction(), UntilUnixMs: 60_010}
	for name, c := range map[string]struct {
		override *wire.Override
		want     []string
	}{
		"its own":          {&wire.Override{Function: "f", UntilUnixMs: 60_000}, []string{"f"}},
		"a later one":      {&wire.Override{Function: "f", UntilUnixMs: 61_000}, nil},
		"a shorter one":    {&wire.Override{Function: "f", UntilUnixMs: 11_000}, nil},
		"another count":    {&wire.Override{Function: "f", Replicas: 1, UntilUnixMs: 60_000}, nil},
		"another function": {&wire.Override{Function: "g", UntilUnixMs: 60_000}, nil},
	} {
		if got := override.ForcedFunctions([]*wire.Override{c.override, mark}); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
