// Package counters counts calls that have ended, by class of status, and how long they took. Counting is two atomic additions: it looks
// nothing up and takes no memory.
package counters

import (
	"math/bits"
	"net/http"
	"sync/atomic"
	"time"
)

// Class of a status.
type Class uint8

// The classes of HTTP, from 1xx to 5xx, and one for calls without a status.
const (
	// Aborted calls got no whole answer: the caller left, the function broke off, or it did not answer in time.
	Aborted Class = iota
	Informational
	Successful
	Redirected
	ClientError
	ServerError
	classes
)

// String is the class as the original writes it: `2xx`.
func (c Class) String() string {
	return [classes]string{"aborted", "1xx", "2xx", "3xx", "4xx", "5xx"}[c]
}

// ClassOf a status; one that HTTP does not know counts as Aborted.
func ClassOf(status int) Class {
	if status < http.StatusContinue || status > 599 {
		return Aborted
	}
	return Class(status / 100) //nolint:gosec // 1 to 5
}

// Buckets are how many durations are told apart: up to 1, 2, 4 … 4,194,304 ms (70 minutes), and longer ones.
const Buckets = 24

// Bound of a bucket but the last, in seconds.
func Bound(bucket int) float64 { return float64(uint64(1)<<bucket) / 1000 }

// Calls counts calls of one kind. The zero Calls has none. Safe for concurrent use.
type Calls struct {
	classes [classes]durations
}

type durations struct {
	buckets [Buckets]atomic.Uint64
	nanos   atomic.Uint64
}

// Count a call that has ended.
func (c *Calls) Count(class Class, took time.Duration) {
	d := &c.classes[class]
	nanos := uint64(max(took, 1)) //nolint:gosec // above 0
	d.nanos.Add(nanos)
	d.buckets[min(bits.Len64((nanos-1)/uint64(time.Millisecond)), Buckets-1)].Add(1)
}

// Figures of the calls of one class.
type Figures struct {
	Class   Class
	Count   uint64
	Seconds float64         // of all of them together
	Within  [Buckets]uint64 // by bucket: how many took no longer than its Bound; the last has all
}

// Figures by class, all zero where there were no such calls.
func (c *Calls) Figures() (all [classes]Figures) {
	for class := range all {
		f, d := &all[class], &c.classes[class]
		f.Class, f.Seconds = Class(class), time.Duration(d.nanos.Load()).Seconds() //nolint:gosec // five; and 292 years of calls
		for i := range d.buckets {
			f.Count += d.buckets[i].Load()
			f.Within[i] = f.Count
		}
	}
	return all
}

// Add the figures of other calls; the class stays.
func (f *Figures) Add(other Figures) {
	f.Count += other.Count
	f.Seconds += other.Seconds
	for i, n := range other.Within {
		f.Within[i] += n
	}
}

// Kind says who called a function.
type Kind uint8

const (
	// Sync are calls of callers who wait for the answer.
	Sync Kind = iota
	// Async are attempts of async calls.
	Async
	// Event are calls with an event.
	Event
	kinds
)

// String is the kind in a word.
func (k Kind) String() string { return [kinds]string{"sync", "async", "event"}[k] }

// Function counts the calls of one function. One that is never called takes next to no memory. Safe for concurrent use.
type Function struct {
	kinds [kinds]atomic.Pointer[Calls]
}

// Count a call of a kind that has ended.
func (f *Function) Count(kind Kind, class Class, took time.Duration) {
	made(&f.kinds[kind]).Count(class, took)
}

// Called gives the kinds of calls there were.
func (f *Function) Called(yield func(Kind, *Calls) bool) {
	for kind := range kinds {
		if calls := f.kinds[kind].Load(); calls != nil && !yield(kind, calls) {
			return
		}
	}
}

// Ended is how many calls of all kinds have ended, and how many of them failed: with a status from 500 on, or with none.
func (f *Function) Ended() (all, failed uint64) {
	for _, calls := range f.Called {
		for class := range calls.classes {
			var n uint64
			for i := range calls.classes[class].buckets {
				n += calls.classes[class].buckets[i].Load()
			}
			all += n
			if Class(class) == ServerError || Class(class) == Aborted { //nolint:gosec // one of six
				failed += n
			}
		}
	}
	return all, failed
}

// made is what the pointer points to, made at the first call.
func made(at *atomic.Pointer[Calls]) *Calls {
	if calls := at.Load(); calls != nil {
		return calls
	}
	at.CompareAndSwap(nil, new(Calls))
	return at.Load()
}
