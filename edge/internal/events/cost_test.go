package events

import (
	"fmt"
	"log/slog"
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// publishAmong returns a function that publishes an event with one subscriber, in a table with the given
// number of other functions. The subscriber has no replica, so no time is spent on calls.
func publishAmong(tb testing.TB, others int) func() {
	set := replica.NewSet(load.NewTracker())
	for i := range others + 1 {
		spec := subscriberSpec(noRetries, publicEvent(fmt.Sprint("event-", i)))
		set.Apply(&wire.FunctionRecord{Name: fmt.Sprint("fn-", i), Version: &wire.Version{Epoch: 1, Seq: 1}}, &spec)
	}
	p := NewPublisher(Options{Functions: set, Log: slog.New(slog.DiscardHandler)})
	tb.Cleanup(p.Close)
	request := &wire.StoredRequest{Method: http.MethodPost}
	return func() {
		report, permitted, err := p.Publish(tb.Context(), "event-0", access.Caller{}, false, request, func() {})
		if !permitted || err != nil {
			tb.Fatal(permitted, err)
		}
		<-report
	}
}

func BenchmarkPublishAmongOtherFunctions(b *testing.B) {
	for _, others := range []int{0, 200, 2000, 20_000} {
		b.Run(fmt.Sprint(others), func(b *testing.B) {
			publish := publishAmong(b, others)
			b.ReportAllocs()
			for b.Loop() {
				publish()
			}
		})
	}
}

// Listing all functions would allocate. Unlike time, allocations can be measured reliably on a busy machine.
func TestPublishDoesNotListOtherFunctions(t *testing.T) {
	alone, crowded := testing.AllocsPerRun(200, publishAmong(t, 0)), testing.AllocsPerRun(200, publishAmong(t, 2000))
	if crowded > alone+2 {
		t.Errorf("an event takes %v allocations beside 2,000 other functions, and %v alone", crowded, alone)
	}
}
