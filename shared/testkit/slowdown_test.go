package testkit

import "testing"

func TestSlowdownFollowsRunnableThreadsPerCPU(t *testing.T) {
	for loadavg, want := range map[string]float64{
		"0.20 9.00 9.00 1/191 11375\n":  1,
		"5.00 1.86 0.69 1/191 11375\n":  2.5,
		"0.10 0.10 0.10 6/191 11375\n":  3,
		"90.00 1.00 1.00 1/191 11375\n": maxSlowdown,
		"":                              1,
	} {
		if got := slowdown(loadavg, 2); got != want {
			t.Errorf("slowdown(%q, 2) = %v, want %v", loadavg, got, want)
		}
	}
}
