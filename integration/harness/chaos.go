package harness

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"
)

// Chaos holds the random source and the size of a fault test (see docs/develop/testing.md).
//
// The seed is logged, and SEED=n repeats the same random choices, although the processes may still behave
// differently. Tests are small by default. With SLIMFAAS_FULL=1, which `make chaos` sets, they run at full
// size without the race detector and also enforce their time limits. CHAOS_PERCENT scales the full size.
type Chaos struct {
	*rand.Rand
	Full bool // whether the test runs at full size
}

// NewChaos returns a Chaos configured from the environment.
func NewChaos(t *testing.T) Chaos {
	t.Helper()
	seed := rand.Uint64()
	if given, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64); err == nil {
		seed = given
	}
	full := os.Getenv("SLIMFAAS_FULL") == "1"
	t.Logf("SEED=%d full=%v", seed, full)
	return Chaos{rand.New(rand.NewPCG(seed, 1)), full}
}

// Size returns small in a normal run, and full, scaled by CHAOS_PERCENT, in a full-size run.
func (c Chaos) Size(small, full int) int {
	if !c.Full {
		return small
	}
	if percent, err := strconv.Atoi(os.Getenv("CHAOS_PERCENT")); err == nil {
		return max(1, full*percent/100)
	}
	return full
}

// RandomDuration returns a random duration from a to b inclusive.
func (c Chaos) RandomDuration(a, b time.Duration) time.Duration {
	return a + time.Duration(c.Int64N(int64(b-a)+1))
}

// CheckDuration logs a measured duration. If it exceeds want, the test fails, but only in a full-size run,
// where neither other tests nor the race detector distort the result.
func (c Chaos) CheckDuration(t *testing.T, what string, got, want time.Duration) {
	t.Helper()
	t.Logf("figure %s %v (want ≤ %v)", what, got.Round(time.Millisecond), want)
	if c.Full && got > want {
		t.Errorf("%s took %v, want ≤ %v", what, got.Round(time.Millisecond), want)
	}
}
