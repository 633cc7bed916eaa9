package backoff

import (
	"math"
	"testing"
	"time"
)

func TestDelayDoublesUpToLimit(t *testing.T) {
	for failures, wantSeconds := range map[int]time.Duration{
		-1: 1, 0: 1, 1: 1, 2: 2, 3: 4, 5: 16, 6: 30, 35: 30, 64: 30, 65: 30, math.MaxInt: 30,
	} {
		if got, want := Delay(failures, time.Second, 30*time.Second), wantSeconds*time.Second; got != want {
			t.Errorf("Delay(%d) = %v, want %v", failures, got, want)
		}
	}
}
