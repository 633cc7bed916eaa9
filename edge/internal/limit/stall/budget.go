package stall

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
)

const (
	// RequestWindow is the flow-control window of a caller's request body. One upload moves at most this much
	// per round trip, which is 5 MiB/s at 100 ms. It is the largest power of two at which the default budget
	// holds all 250 streams of a connection.
	RequestWindow = 512 << 10
	// ResponseWindow is the flow-control window of a replica's gRPC response. Replicas are near, so the protocol's
	// default is enough.
	ResponseWindow = 64 << 10
	// responseCost is what a stalled gRPC response holds: its window, what the probe has read ahead, the proxy's copy
	// buffer of 32 KiB, and 80 KiB for the stacks, frames and state of its two streams.
	responseCost = ResponseWindow + minStalledBytes + (32+80)<<10
	// warnInterval is the minimum time between warnings about evicted streams.
	warnInterval = time.Minute
)

// Budget limits the memory of stalled streams. When the total exceeds the limit, it evicts stalled streams of the
// caller that holds the most, in the order of evictsBefore. It is safe for concurrent use.
type Budget struct {
	maxBytes     int64
	log          *slog.Logger
	lastSequence atomic.Uint64
	intake       *intake
	admission    *admission
	warning      rate.Sometimes

	mu            sync.Mutex // guards all below
	charges       map[*Stream]charge
	bytesByCaller map[quota.Caller]int64
	totalBytes    int64
	evictedCount  uint64
}

// charge is what one stalled stream counts against the budget.
type charge struct {
	caller quota.Caller
	bytes  int64
}

// NewBudget returns a budget of maxBytes.
func NewBudget(maxBytes int64, log *slog.Logger) *Budget {
	return &Budget{
		maxBytes:      maxBytes,
		log:           log,
		intake:        newIntake(),
		admission:     newAdmission(),
		warning:       rate.Sometimes{Interval: warnInterval},
		charges:       map[*Stream]charge{},
		bytesByCaller: map[quota.Caller]int64{},
	}
}

// Stats returns the bytes that stalled streams count as, and the number of streams evicted so far.
func (b *Budget) Stats() (stalledBytes int64, evicted uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.totalBytes, b.evictedCount
}

// setCharge replaces the charge of s, and evicts streams until the total fits.
func (b *Budget) setCharge(s *Stream, c charge) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.removeCharge(s)
	if c.bytes == 0 || s.isEvicted.Load() {
		return
	}
	b.charges[s] = c
	b.bytesByCaller[c.caller] += c.bytes
	b.totalBytes += c.bytes
	for b.totalBytes > b.maxBytes {
		victim := b.nextVictim()
		b.warnAtMostOncePerInterval(b.charges[victim].caller)
		b.removeCharge(victim)
		b.evictedCount++
		victim.isEvicted.Store(true)
		go victim.evict() // it takes locks that are held around setCharge
	}
}

// removeCharge stops counting s. b.mu must be held.
func (b *Budget) removeCharge(s *Stream) {
	c, ok := b.charges[s]
	if !ok {
		return
	}
	delete(b.charges, s)
	b.totalBytes -= c.bytes
	b.bytesByCaller[c.caller] -= c.bytes
	if b.bytesByCaller[c.caller] == 0 {
		delete(b.bytesByCaller, c.caller)
	}
}

// nextVictim returns the stream to evict next. b.mu must be held.
func (b *Budget) nextVictim() *Stream {
	var victim *Stream
	var largestUse int64
	for s, c := range b.charges {
		use := b.bytesByCaller[c.caller]
		if use > largestUse || (use == largestUse && evictsBefore(s, victim)) {
			victim = s
			largestUse = use
		}
	}
	return victim
}

// evictsBefore orders the stalled streams of a caller. Those that can still be refused with a status go first, from
// the newest. Those that must be reset follow, from the one that has stood still longest.
func evictsBefore(a, b *Stream) bool {
	canRefuse := !a.hasResponded.Load()
	switch {
	case canRefuse == b.hasResponded.Load(): // only one of them can be refused
		return canRefuse
	case canRefuse:
		return a.sequence > b.sequence
	default:
		return a.lastProgressAt.Load() < b.lastProgressAt.Load()
	}
}

// warnAtMostOncePerInterval logs that a stream of caller is evicted.
func (b *Budget) warnAtMostOncePerInterval(caller quota.Caller) {
	b.warning.Do(func() {
		b.log.Warn("too many stalled HTTP/2 streams; ending some of the caller that holds the most; "+
			"to allow more, raise EDGE_MAX_STALLED_BYTES", "caller", caller.Name(), "limit", b.maxBytes)
	})
}
