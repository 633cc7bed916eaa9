package dashboard

import (
	"context"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// minFetchInterval is the minimum interval between requests to the queue, however many callers there are.
const minFetchInterval = 100 * time.Millisecond

// QueueLengthReader reports the number of unfinished async calls of each function: those that are queued,
// running, awaiting a callback, or waiting for a retry or delay. Concurrent callers share requests to the
// queue.
type QueueLengthReader struct {
	queue Queue
	lock  chan struct{} // a cancellable mutex for the fields below

	lastRequestedAt time.Time         // when the last request started
	lastLengths     map[string]uint64 // result of the last request, or nil if it failed
}

// NewQueueLengthReader returns a QueueLengthReader that queries queue.
func NewQueueLengthReader(queue Queue) *QueueLengthReader {
	return &QueueLengthReader{queue: queue, lock: make(chan struct{}, 1)}
}

// Read returns the queue lengths by function, from a request that started after Read was called. Functions
// without calls are omitted. The caller must not modify the result.
func (r *QueueLengthReader) Read(ctx context.Context) (map[string]uint64, error) {
	calledAt := time.Now()
	select {
	case r.lock <- struct{}{}:
		defer func() { <-r.lock }()
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for the lengths of queues: %w", ctx.Err())
	}
	if r.lastLengths != nil && r.lastRequestedAt.After(calledAt) {
		return r.lastLengths, nil
	}
	if !notify.Sleep(ctx, minFetchInterval-time.Since(r.lastRequestedAt)) {
		return nil, fmt.Errorf("waiting for the lengths of queues: %w", ctx.Err())
	}
	r.lastRequestedAt, r.lastLengths = time.Now(), nil
	report, err := r.queue.Demand(ctx)
	if err != nil {
		return nil, fmt.Errorf("asking for the lengths of queues: %w", err)
	}
	r.lastLengths = make(map[string]uint64, len(report.GetFunctions()))
	for _, stats := range report.GetFunctions() {
		// Awaiting calls wait for a callback, and Waiting calls for a retry or a delay.
		r.lastLengths[stats.GetFunction()] = stats.GetQueued() + stats.GetRunning() + stats.GetAwaiting() + stats.GetWaiting()
	}
	return r.lastLengths, nil
}
