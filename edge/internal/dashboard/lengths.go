package dashboard

import (
	"context"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// minLengthsInterval is the minimum interval between requests to the queue, however many callers there are.
const minLengthsInterval = 100 * time.Millisecond

// Lengths reports the number of unfinished async calls of each function. Concurrent callers share requests to
// the queue.
type Lengths struct {
	demand func(context.Context) (*wire.DemandReport, error)
	lock   chan struct{} // a cancellable mutex for the fields below

	requestedAt time.Time         // when the last request started
	last        map[string]uint64 // its result, or nil if it failed
}

// NewLengths returns a Lengths that queries the queue with demand.
func NewLengths(demand func(context.Context) (*wire.DemandReport, error)) *Lengths {
	return &Lengths{demand: demand, lock: make(chan struct{}, 1)}
}

// Read returns the queue lengths by function, from a request that started after Read was called. Functions
// without calls are omitted. The caller must not modify the result.
func (l *Lengths) Read(ctx context.Context) (map[string]uint64, error) {
	began := time.Now()
	select {
	case l.lock <- struct{}{}:
		defer func() { <-l.lock }()
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for the lengths of queues: %w", ctx.Err())
	}
	if l.last != nil && l.requestedAt.After(began) {
		return l.last, nil
	}
	if !notify.Pause(ctx, minLengthsInterval-time.Since(l.requestedAt)) {
		return nil, fmt.Errorf("waiting for the lengths of queues: %w", ctx.Err())
	}
	l.requestedAt, l.last = time.Now(), nil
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
