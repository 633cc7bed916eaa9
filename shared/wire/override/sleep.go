package override

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// sleepPrefix, followed by a function's name, is the reserved name of the override that marks that function's override
// of zero replicas as a sleep. Its replica count is reused to store the duration in seconds.
const sleepPrefix = "asleep/"

// SleepOp returns the operation that makes an override of zero replicas end at the function's next call or wake. It
// must be run right after the override is stored, with the same duration, which is a whole number of seconds.
func SleepOp(function string, duration time.Duration) *wire.Op {
	return setOverrideOp(sleepPrefix+function, int32(duration/time.Second), duration)
}

// UndoSleepOp returns the operation that keeps an earlier SleepOp from applying to the next override.
func UndoSleepOp(function string) *wire.Op {
	return setOverrideOp(sleepPrefix+function, -1 /* delete */, 0)
}

// Sleeps returns the functions whose override is a sleep, each with the time of the request in Unix milliseconds on the
// queue's clock.
func Sleeps(overrides []*wire.Override) map[string]int64 {
	sleeps := map[string]int64{}
	for mark, o := range marked(overrides, sleepPrefix) {
		if o.GetReplicas() == 0 {
			sleeps[o.GetFunction()] = o.GetUntilUnixMs() - int64(mark.GetReplicas())*1000
		}
	}
	return sleeps
}
