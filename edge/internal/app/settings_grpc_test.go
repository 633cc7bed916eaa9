package app

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/program/settings"
)

func TestSyncLimitsAreExplicitEvenAtTheirDefaults(t *testing.T) {
	t.Parallel()
	for variable, want := range map[string][2]bool{
		"EDGE_PARKED_TOTAL=5":           {false, false},
		"EDGE_MAX_BODY_BYTES=524288000": {true, false},
		"EDGE_CALLER_IDLE_TIMEOUT=60s":  {false, true},
	} {
		var s Sync
		_, err := settings.Load("EDGE_", &s, []string{variable})
		if got := [2]bool{s.maxBodyIsExplicit, s.callerIdleIsExplicit}; err != nil || got != want {
			t.Errorf("Load(%s): explicit body limit and idle timeout = %v, %v; want %v and no error", variable, got, err, want)
		}
	}
}
