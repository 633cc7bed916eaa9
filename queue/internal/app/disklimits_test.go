package app

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/program/settings"
)

func TestDiskLimitEqualToItsDefaultIsExplicit(t *testing.T) {
	t.Parallel()
	for variable, want := range map[string][2]bool{
		"QUEUE_DISK_BALLAST_BYTES=0":     {false, false},
		"QUEUE_DISK_REFUSE_PERCENT=":     {false, false},
		"QUEUE_DISK_REFUSE_PERCENT=85":   {true, false},
		"QUEUE_DISK_HANDOVER_PERCENT=90": {false, true},
	} {
		var s Safety
		if _, err := settings.Load(settingsPrefix, &s, []string{variable}); err != nil {
			t.Fatal(err)
		}
		l := s.diskLimits()
		if got := [2]bool{l.IsRejectCallsExplicit, l.IsTransferLeadershipExplicit}; got != want {
			t.Errorf("%s: explicit %v, want %v", variable, got, want)
		}
	}
}
