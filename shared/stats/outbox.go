// Package stats has both ends of the statistics that the queue keeps: how edges and scalers hand in their sums, and what
// people are answered.
package stats

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// handInEvery is the time between two reports while nobody reads the statistics.
	handInEvery = time.Minute
	// lastWithin bounds the last report of a program that stops.
	lastWithin = time.Second
	// maxEntries wait while the queue takes none.
	maxEntries = 50_000
	// maxAsks wait for a report. Further readers get what the queue has.
	maxAsks = 16
)

// Bus is what an Outbox needs of the bus.
type Bus interface {
	Subscribe(subject string, handle func(message []byte, reply string)) (stop func(), err error)
	Respond(reply string, m proto.Message) error
	Connected() bool
}

// HandIn gives a report to the queue. The times of its entries count from zero.
type HandIn func(ctx context.Context, report *wire.StatsReport, zero time.Time) (*wire.StatsReceipt, error)

// Outbox keeps entries until the queue has them. Safe for concurrent use.
type Outbox struct {
	handIn HandIn
	bus    Bus
	log    *slog.Logger
	zero   time.Time
	lost   atomic.Bool
	// report is sent again, unchanged, until the queue confirms it. Only Run touches it.
	report *wire.StatsReport

	mu      sync.Mutex // guards entries
	entries []*wire.StatsEntry
}

// NewOutbox makes the outbox of one life of an edge, or of one term of a scaler.
func NewOutbox(handIn HandIn, bus Bus, log *slog.Logger) *Outbox {
	return &Outbox{handIn: handIn, bus: bus, log: log, zero: time.Now(), report: &wire.StatsReport{Sender: rand.Uint64()}}
}

// Add an entry about this time.
func (o *Outbox) Add(at time.Time, entry *wire.StatsEntry) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.entries) == maxEntries {
		o.entries = nil
		o.lost.Store(true)
	}
	entry.AtMs = at.Sub(o.zero).Milliseconds()
	o.entries = append(o.entries, entry)
}

// Lost says once that the queue lacks earlier entries.
func (o *Outbox) Lost() bool { return o.lost.Swap(false) }

// Run hands in once a minute, when somebody reads the statistics, and a last time when ctx ends. Each time it first
// lets collect add the newest entries. Without entries it sends nothing.
func (o *Outbox) Run(ctx context.Context, collect func(now time.Time, last bool)) {
	asks := make(chan string, maxAsks)
	if stop, err := o.bus.Subscribe(wire.SubjectStatsAsk, func(_ []byte, reply string) {
		select {
		case asks <- reply:
		default:
		}
	}); err == nil { // only a closed bus fails
		defer stop()
	}
	tick := time.NewTicker(handInEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			collect(time.Now(), false)
			o.send(ctx)
		case reply := <-asks:
			collect(time.Now(), false)
			o.send(ctx)
			_ = o.bus.Respond(reply, &wire.StatsAsk{}) // the reader waits for a short time only
		case <-ctx.Done():
			if o.bus.Connected() { // otherwise the queue has stopped first
				last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastWithin)
				defer cancel()
				collect(time.Now(), true)
				o.send(last)
			}
			return
		}
	}
}

// send reports until no entry waits, or one report fails.
func (o *Outbox) send(ctx context.Context) {
	for more := true; more; {
		if len(o.report.Entries) == 0 {
			o.report.Entries, more = o.take()
			if len(o.report.Entries) == 0 {
				return
			}
			o.report.Sequence++
		}
		receipt, err := o.handIn(ctx, o.report, o.zero)
		if err != nil {
			o.log.Debug("the queue did not take the statistics; they are sent again later", "err", err)
			return
		}
		o.report.Entries = nil
		if receipt.GetBeginAnew() {
			o.lost.Store(true)
		}
	}
}

// take the oldest entries, as many as fit into one report.
func (o *Outbox) take() (entries []*wire.StatsEntry, more bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := 0
	for size := 0; n < len(o.entries) && size < wire.MaxFrame; n++ {
		size += proto.Size(o.entries[n])
	}
	entries, o.entries = o.entries[:n], append([]*wire.StatsEntry(nil), o.entries[n:]...)
	return entries, len(o.entries) > 0
}
