package override_test

import (
	"maps"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

func TestSleepAppliesOnlyToItsOwnOverride(t *testing.T) {
	t.Parallel()
	op := override.SleepOp("f", 10*time.Second).GetSetScale()
	mark := &wire.Override{Function: op.GetFunction(), Replicas: op.GetReplicas(), UntilUnixMs: 60_010}
	for name, c := range map[string]struct {
		override *wire.Override
		want     map[string]int64
	}{
		"its own":       {&wire.Override{Function: "f", UntilUnixMs: 60_000}, map[string]int64{"f": 50_000}},
		"a later one":   {&wire.Override{Function: "f", UntilUnixMs: 61_000}, nil},
		"another count": {&wire.Override{Function: "f", Replicas: 1, UntilUnixMs: 60_000}, nil},
	} {
		if got := override.Sleeps([]*wire.Override{c.override, mark}); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
