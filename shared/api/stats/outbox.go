// Package stats holds both ends of the usage statistics that the queue stores: the [Outbox] through which
// edges and scalers submit their counts, and the responses of /history and /savings with helpers to format
// them.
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
	// reportInterval is the time between reports while nobody reads the statistics.
	reportInterval = time.Minute
	// finalReportTimeout limits the last report at shutdown.
	finalReportTimeout = time.Second
	// maxEntries limits the entries buffered while the queue is unavailable. At the limit, all of them are
	// discarded.
	maxEntries = 50_000
	// maxPendingReportRequests limits the queued requests for an immediate report, which are sent when someone reads
	// the statistics. Further requests are dropped, and those readers see slightly older data.
	maxPendingReportRequests = 16
)

// Bus is the part of the bus client that an Outbox uses.
type Bus interface {
	Subscribe(subject string, handle func(message []byte, replySubject string)) (stop func(), err error)
	Respond(replySubject string, m proto.Message) error
	Connected() bool
}

// SubmitFunc sends a report to the queue. The times of its entries are relative to baseTime.
type SubmitFunc func(ctx context.Context, report *wire.StatsReport, baseTime time.Time) (*wire.StatsReceipt, error)

// Outbox buffers statistics entries until the queue has acknowledged them. It is safe for concurrent use.
type Outbox struct {
	submit SubmitFunc
	bus    Bus
	log    *slog.Logger
	// baseTime is when the outbox was created. The timestamps of entries are relative to it.
	baseTime    time.Time
	entriesLost atomic.Bool
	// unackedReport is resent unchanged until the queue acknowledges it. Only Run accesses it.
	unackedReport *wire.StatsReport

	mu      sync.Mutex // guards entries
	entries []*wire.StatsEntry
}

// NewOutbox returns an outbox with a new random sender ID, by which the queue tells its reports from those of
// other outboxes. Use one per edge process, or per leadership term of a scaler.
func NewOutbox(submit SubmitFunc, bus Bus, log *slog.Logger) *Outbox {
	return &Outbox{
		submit:        submit,
		bus:           bus,
		log:           log,
		baseTime:      time.Now(),
		unackedReport: &wire.StatsReport{Sender: rand.Uint64()},
	}
}

// Add buffers an entry with the timestamp at.
func (o *Outbox) Add(at time.Time, entry *wire.StatsEntry) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.entries) == maxEntries {
		o.entries = nil
		o.entriesLost.Store(true)
	}
	entry.AtMs = at.Sub(o.baseTime).Milliseconds()
	o.entries = append(o.entries, entry)
}

// CheckAndClearLoss reports whether entries were lost since the previous call, and clears the flag. Entries
// are lost when the buffer overflows or the queue no longer has this sender's earlier reports. The caller
// should then add its complete current state again.
func (o *Outbox) CheckAndClearLoss() bool { return o.entriesLost.Swap(false) }

// Run submits the buffered entries once a minute, whenever someone reads the statistics, and a final time
// when ctx is done. Before each report it calls collect, which may add the latest entries. Empty reports are
// not sent.
func (o *Outbox) Run(ctx context.Context, collect func(now time.Time, isFinal bool)) {
	reportRequests := make(chan string, maxPendingReportRequests)
	// A message on SubjectStatsFlush asks for an immediate report. The reply, an empty wire.StatsAsk message,
	// tells the requester that the report has been sent.
	if stop, err := o.bus.Subscribe(wire.SubjectStatsFlush, func(_ []byte, replySubject string) {
		select {
		case reportRequests <- replySubject:
		default:
		}
	}); err == nil { // fails only if the bus is closed
		defer stop()
	}
	tick := time.NewTicker(reportInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			collect(time.Now(), false)
			o.flush(ctx)
		case replySubject := <-reportRequests:
			collect(time.Now(), false)
			o.flush(ctx)
			_ = o.bus.Respond(replySubject, &wire.StatsAsk{}) // best effort: the reader waits only briefly
		case <-ctx.Done():
			if o.bus.Connected() { // otherwise the queue has already stopped
				finalCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalReportTimeout)
				defer cancel()
				collect(time.Now(), true)
				o.flush(finalCtx)
			}
			return
		}
	}
}

// flush submits reports until the buffer is empty or a report fails.
func (o *Outbox) flush(ctx context.Context) {
	for hasMore := true; hasMore; {
		if len(o.unackedReport.Entries) == 0 {
			o.unackedReport.Entries, hasMore = o.takeBatch()
			if len(o.unackedReport.Entries) == 0 {
				return
			}
			o.unackedReport.Sequence++
		}
		receipt, err := o.submit(ctx, o.unackedReport, o.baseTime)
		if err != nil {
			o.log.Debug("statistics report failed, will retry", "err", err)
			return
		}
		o.unackedReport.Entries = nil
		if receipt.GetNeedsFullState() {
			o.entriesLost.Store(true)
		}
	}
}

// takeBatch removes and returns the oldest entries that fit into one report, and reports whether more remain.
func (o *Outbox) takeBatch() (entries []*wire.StatsEntry, hasMore bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := 0
	for size := 0; n < len(o.entries) && size < wire.MaxFrame; n++ {
		size += proto.Size(o.entries[n])
	}
	entries, o.entries = o.entries[:n], append([]*wire.StatsEntry(nil), o.entries[n:]...)
	return entries, len(o.entries) > 0
}
