package harness

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Chaos configures a fault-injection test: it is the source of the test's random choices, and it selects how
// much load the test generates (see docs/development/testing.md).
//
// The seed is logged, and SEED=n repeats the same random choices, although the processes may still behave
// differently.
//
// A test has two sizes. By default it is a quick run with a small workload. With SLIMFAAS_FULL=1 it is a full-size
// run, whose workload CHAOS_PERCENT scales. A full-size run enforces time limits, and so does a quick run with
// SLIMFAAS_LIMITS=1.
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
// quickRunValue in a quick run, and fullRunValue, scaled by CHAOS_PERCENT, in a full-size run. Scaling never
// goes below the smaller of the two values.
func (c Chaos) ChooseSize(quickRunValue, fullRunValue int) int {
	if !c.IsFullSize {
		return quickRunValue
	}
	if percent, err := strconv.Atoi(os.Getenv("CHAOS_PERCENT")); err == nil {
		return max(1, min(quickRunValue, fullRunValue), fullRunValue*percent/100)
	}
	return fullRunValue
}

// RandomDuration returns a random duration from shortest to longest inclusive.
func (c Chaos) RandomDuration(shortest, longest time.Duration) time.Duration {
	return shortest + time.Duration(c.Int64N(int64(longest-shortest)+1))
}

// CheckDuration calls [testkit.CheckDuration].
func (c Chaos) CheckDuration(t *testing.T, label string, measured, limit time.Duration) {
	t.Helper()
	testkit.CheckDuration(t, label, measured, limit)
}
