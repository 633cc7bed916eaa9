package userinput_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

func TestParseDurationInUnits(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int{
		"300": 300, " +7\n": 7, "0": 0, "-5": -5, "0s": 0, "10s": 10, `"5m"`: 300, "10 min": 600, "1h30m": 5400, "1.5m": 90,
		"2d": 172800, "00:05:00": 300, "2000ms": 2,
	} {
		if got, ok := userinput.ParseDurationInUnits(text, time.Second); !ok || got != want {
			t.Errorf("ParseDurationInUnits(%q) = %d, %v; want %d", text, got, ok, want)
		}
	}
	for _, text := range []string{"", "soon", "1.0", "1e3", "1500ms", "2147483648", "30000d", "5 months", "05:00"} {
		if got, ok := userinput.ParseDurationInUnits(text, time.Second); ok {
			t.Errorf("ParseDurationInUnits(%q) = %d, want it refused", text, got)
		}
	}
}
