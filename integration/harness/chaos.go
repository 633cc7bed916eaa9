package harness

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"
)

// Chaos configures a fault-injection test: it is the source of the test's random choices, and it selects how
// much load the test generates (see docs/development/testing.md).
//
// The seed is logged, and SEED=n repeats the same random choices, although the processes may still behave
// differently.
//
// A test has two modes. By default it is a quick run with a small workload. With SLIMFAAS_FULL=1, which `make
// chaos` sets, it is a full-size run: it uses its complete workload, runs without the race detector, and
// enforces its time limits. CHAOS_PERCENT scales the complete workload.
type Chaos struct {
	*rand.Rand
	IsFullSize bool // true in a full-size run, false in a quick run
}

// NewChaos returns a Chaos configured from the environment.
func NewChaos(t *testing.T) Chaos {
	t.Helper()
	seed := rand.Uint64()
	if seedFromEnv, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64); err == nil {
		seed = seedFromEnv
	}
	isFullSize := os.Getenv("SLIMFAAS_FULL") == "1"
	t.Logf("SEED=%d full=%v", seed, isFullSize)
	return Chaos{rand.New(rand.NewPCG(seed, 1)), isFullSize}
}

// ChooseSize returns the amount of work for the current mode, such as a number of calls or minutes:
// quickRunValue in a quick run, and fullRunValue, scaled by CHAOS_PERCENT, in a full-size run.
func (c Chaos) ChooseSize(quickRunValue, fullRunValue int) int {
	if !c.IsFullSize {
		return quickRunValue
	}
	if percent, err := strconv.Atoi(os.Getenv("CHAOS_PERCENT")); err == nil {
		return max(1, fullRunValue*percent/100)
	}
	return fullRunValue
}

// RandomDuration returns a random duration from shortest to longest inclusive.
func (c Chaos) RandomDuration(shortest, longest time.Duration) time.Duration {
	return shortest + time.Duration(c.Int64N(int64(longest-shortest)+1))
}

// CheckDuration logs a measured duration. If it exceeds limit, the test fails, but only in a full-size run,
// where neither other tests nor the race detector distort the result.
func (c Chaos) CheckDuration(t *testing.T, label string, measured, limit time.Duration) {
	t.Helper()
	t.Logf("figure %s %v (want ≤ %v)", label, measured.Round(time.Millisecond), limit)
	if c.IsFullSize && measured > limit {
		t.Errorf("%s took %v, want ≤ %v", label, measured.Round(time.Millisecond), limit)
	}
}
