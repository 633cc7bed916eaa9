package timescale

import (
	"testing"
	"time"
)

func TestOrdinaryBuildKeepsTimers(t *testing.T) {
	if got := Of(time.Minute); got != time.Minute {
		t.Errorf("Of(1m) = %v, want 1m", got)
	}
}

func TestScale(t *testing.T) {
	for d, want := range map[time.Duration]time.Duration{
		time.Minute:      12 * time.Second,
		15 * time.Second: minScaled,
		time.Second:      time.Second,
		0:                0,
	} {
		if got := scale(d, 5); got != want {
			t.Errorf("scale(%v, 5) = %v, want %v", d, got, want)
		}
	}
}
