package events

import (
	"fmt"
	"log/slog"
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// newPublishFunc returns a function that publishes an event with one subscriber. The function table also
// holds otherFunctions unrelated functions. The subscriber has no replica, so no time is spent on calls.
func newPublishFunc(tb testing.TB, otherFunctions int) func() {
	functions := replica.NewSet(loadreport.NewTracker())
	for i := range otherFunctions + 1 {
		spec := subscriberSpec(noRetries, publicEvent(fmt.Sprint("event-", i)))
		functions.Apply(&wire.FunctionRecord{Name: fmt.Sprint("fn-", i), Version: &wire.Version{Epoch: 1, Seq: 1}}, &spec)
	}
	p := NewPublisher(Options{Functions: functions, Log: slog.New(slog.DiscardHandler)})
	tb.Cleanup(p.Close)
	request := &wire.StoredRequest{Method: http.MethodPost}
	return func() {
		_, permitted, err := p.Publish(tb.Context(), "event-0", &access.Principal{}, false, request)
		if err != nil {
			tb.Fatalf("Publish(): %v", err)
		}
		if !permitted {
			tb.Fatal("Publish() of a public event was not permitted")
		}
	}
}

func BenchmarkPublishAmongOtherFunctions(b *testing.B) {
	for _, otherFunctions := range []int{0, 200, 2000, 20_000} {
		b.Run(fmt.Sprint(otherFunctions), func(b *testing.B) {
			publish := newPublishFunc(b, otherFunctions)
			b.ReportAllocs()
			for b.Loop() {
				publish()
			}
		})
	}
}

// Listing all functions would allocate. Unlike time, allocations can be measured reliably on a busy machine.
func TestPublishDoesNotListOtherFunctions(t *testing.T) {
	allocsAlone := testing.AllocsPerRun(200, newPublishFunc(t, 0))
	allocsWithOthers := testing.AllocsPerRun(200, newPublishFunc(t, 2000))
	if allocsWithOthers > allocsAlone+2 {
		t.Errorf("an event takes %v allocations beside 2,000 other functions, and %v alone", allocsWithOthers, allocsAlone)
	}
}
