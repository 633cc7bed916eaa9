package stats

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// idleBus is a connected Bus that never delivers a message.
type idleBus struct{}

func (idleBus) Subscribe(string, func([]byte, string)) (func(), error) { return func() {}, nil }
func (idleBus) Respond(string, proto.Message) error                    { return nil }
func (idleBus) Connected() bool                                        { return true }

func TestOutboxReportsEachMinuteRetriesAndSkipsEmptyReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent []string
		var failNext atomic.Bool
		o := NewOutbox(func(_ context.Context, r *wire.StatsReport, baseTime time.Time) (*wire.StatsReceipt, error) {
			sent = append(sent, fmt.Sprintf("%v: number %d has %d", time.Since(baseTime), r.GetSequence(), len(r.GetEntries())))
			if failNext.Swap(false) {
				return nil, errors.New("queue unavailable")
			}
			return &wire.StatsReceipt{}, nil
		}, idleBus{}, slog.New(slog.DiscardHandler))
		ctx, stop := context.WithCancel(t.Context())
		go o.Run(ctx, func(time.Time, bool) {})
		addEntriesAndWait := func(entryCount int, wait time.Duration) {
			for range entryCount {
				o.Add(time.Now(), &wire.StatsEntry{Function: "f"})
			}
			<-time.After(wait)
		}
		addEntriesAndWait(100, time.Hour+time.Second)
		failNext.Store(true)
		addEntriesAndWait(2, time.Minute)
		addEntriesAndWait(3, time.Minute)
		addEntriesAndWait(4, time.Second)
		stop()
		synctest.Wait()
		want := []string{
			"1m0s: number 1 has 100", "1h1m0s: number 2 has 2", "1h2m0s: number 2 has 2", "1h2m0s: number 3 has 3",
			"1h2m2s: number 4 has 4",
		}
		if !slices.Equal(sent, want) {
			t.Errorf("sent %q, want %q", sent, want)
		}
	})
}

func TestOutboxBufferIsBounded(t *testing.T) {
	// The outbox never runs, so it needs no submit function and no logger.
	o := NewOutbox(nil, idleBus{}, nil)
	for range 2*maxEntries - 1 {
		o.Add(time.Now(), &wire.StatsEntry{Function: "a-function-with-a-name"})
	}
	if len(o.entries) > maxEntries || !o.CheckAndClearLoss() || o.CheckAndClearLoss() {
		t.Errorf("%d entries are buffered; want at most maxEntries, and a loss reported exactly once", len(o.entries))
	}
	if entries, more := o.takeBatch(); !more || proto.Size(&wire.StatsReport{Entries: entries}) > wire.MaxBatchBytes {
		t.Errorf("one report has %d entries", len(entries))
	}
}

func TestFormatting(t *testing.T) {
	for _, gotAndWant := range [][2]string{
		{FormatBytes(3_140_000_000), "3.1 GB"}, {FormatBytes(999_700_000), "1 GB"}, {FormatBytes(-204_000_000), "-204 MB"},
		{FormatNumber(-0.001), "0"}, {FormatNumber(0.024), "0.02"}, {FormatPercent(0.998), "99 %"},
		{FormatPercent(1), "100 %"},
		{Period{Now: 3_592_000}.Describe(), "the last hour"}, {Period{Now: 604_300_000}.Describe(), "the last week"},
		{Period{Now: 400_000, Since: 100_000}.Describe(), "the last 5 minutes"},
	} {
		if gotAndWant[0] != gotAndWant[1] {
			t.Errorf("%q, want %q", gotAndWant[0], gotAndWant[1])
		}
	}
}
