package dashboard

import (
	"context"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// lengthsApart is the least time between two questions about the lengths, however many callers ask.
const lengthsApart = 100 * time.Millisecond

// Lengths tells how many async calls of each function have not ended. Callers share their questions to the queue.
type Lengths struct {
	demand func(context.Context) (*wire.DemandReport, error)
	turn   chan struct{} // has an element while somebody uses the fields below

	asked time.Time         // when the last question began
	last  map[string]uint64 // its answer; nil: there was none
}

// NewLengths returns Lengths which asks the queue with demand.
func NewLengths(demand func(context.Context) (*wire.DemandReport, error)) *Lengths {
	return &Lengths{demand: demand, turn: make(chan struct{}, 1)}
}

// Read returns the lengths by function, from a question that began after Read did. A function without calls is left
// out. Do not change the result.
func (l *Lengths) Read(ctx context.Context) (map[string]uint64, error) {
	began := time.Now()
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for the lengths of queues: %w", ctx.Err())
	}
	if l.last != nil && l.asked.After(began) {
		return l.last, nil
	}
	if !notify.Pause(ctx, lengthsApart-time.Since(l.asked)) {
		return nil, fmt.Errorf("waiting for the lengths of queues: %w", ctx.Err())
	}
	l.asked, l.last = time.Now(), nil
	report, err := l.demand(ctx)
	if err != nil {
		return nil, fmt.Errorf("asking for the lengths of queues: %w", err)
	}
	l.last = make(map[string]uint64, len(report.GetFunctions()))
	for _, d := range report.GetFunctions() {
		l.last[d.GetFunction()] = d.GetQueued() + d.GetRunning() + d.GetAwaiting() + d.GetWaiting()
	}
	return l.last, nil
}
