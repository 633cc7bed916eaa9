package loadreport

import "sync/atomic"

// busyTime sums the durations of calls, including those still open. The number of open calls and the sum of
// timestamps share one word so that they are read atomically. If they were read separately, a call that began
// in between would add its whole timestamp to the total.
type busyTime struct {
	// startedCalls is the number of calls begun so far.
	startedCalls atomic.Uint64
	// packed is (sum of end times - sum of start times) << openCallBits + open calls. Times are in
	// microseconds, and the sums wrap around.
	packed atomic.Uint64

	// These fields are used only by the Reporter's goroutine. lastSumUs is the sum of durations at the last
	// read, which wraps around, and totalUs is the same sum without wrapping.
	lastSumUs uint64
	totalUs   int64
}

// openCallBits is the number of low bits of busyTime.packed that count open calls, enough for a million. The
// sum in the remaining bits wraps after 200 days of call time, which is harmless because it is read every
// second.
const openCallBits = 20

func (b *busyTime) beginCall(nowUs uint64) { b.packed.Add(1 - nowUs<<openCallBits) }

func (b *busyTime) endCall(nowUs uint64) { b.packed.Add(nowUs<<openCallBits - 1) }

// readTotalMicros returns the total duration of all calls in microseconds. It calls nowUs after loading the
// counter, so that no counted call starts later than that time.
func (b *busyTime) readTotalMicros(nowUs func() uint64) (busyUs uint64) {
	packed := b.packed.Load()
	openCalls := packed & (1<<openCallBits - 1)
	sumUs := packed>>openCallBits + openCalls*nowUs()
	// The difference is signed: if a call's end was recorded just after the last read, with a slightly
	// earlier timestamp, that read counted too much.
	b.totalUs += int64((sumUs-b.lastSumUs)<<openCallBits) >> openCallBits
	b.lastSumUs = sumUs
	return uint64(max(b.totalUs, 0))
}
