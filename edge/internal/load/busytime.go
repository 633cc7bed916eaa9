package load

import "sync/atomic"

// busyTime sums the durations of calls, including those still open. The number of open calls and the sum of
// timestamps share one word so that they are read atomically. If they were read separately, a call that began
// in between would add its whole timestamp to the total.
type busyTime struct {
	// started is the number of calls begun so far.
	started atomic.Uint64
	// packed is (sum of end times - sum of start times) << openBits + open calls. Times are in microseconds,
	// and the sums wrap around.
	packed atomic.Uint64

	// These fields are used only by the Reporter. lastSum is the wrapping sum at the last read, and totalUs
	// is the unwrapped total.
	lastSum uint64
	totalUs int64
}

// openBits allows for a million open calls. The remaining bits wrap after 200 days, and are read every
// second.
const openBits = 20

func (b *busyTime) begin(nowUs uint64) { b.packed.Add(1 - nowUs<<openBits) }

func (b *busyTime) end(nowUs uint64) { b.packed.Add(nowUs<<openBits - 1) }

// read returns the total duration of all calls in microseconds. It calls now after loading the counter, so
// that no counted call starts later than that time.
func (b *busyTime) read(now func() uint64) (busy uint64) {
	packed := b.packed.Load()
	open := packed & (1<<openBits - 1)
	sum := packed>>openBits + open*now()
	// The difference is signed, because a call may have ended just before the last read.
	b.totalUs += int64((sum-b.lastSum)<<openBits) >> openBits
	b.lastSum = sum
	return uint64(max(b.totalUs, 0))
}
