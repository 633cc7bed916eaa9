package dashboard

import (
	"context"
	"sync"
	"time"

	health "github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// A check answers all who ask within freshFor after it, so many questions make no more work than one.
	freshFor = time.Second
	// usableFor is how long a check stands in for a new one that takes too long.
	usableFor = 5 * time.Minute
	// The other edges are asked for their reports up to reportAsks times, and have reportWithin each time.
	reportAsks   = 3
	reportWithin = 200 * time.Millisecond
)

// Checker finds the troubles for those who ask once: a scrape, or `slimfaas ls`. It works only when somebody asks.
type Checker struct {
	collector *Collector
	wanted    notify.Signal

	mu    sync.Mutex // guards the fields below
	found []health.Trouble
	at    time.Time     // of the last check
	done  chan struct{} // closed when the check under way ends; nil: none is under way
}

// NewChecker takes a collector that nobody else uses.
func NewChecker(collector *Collector) *Checker {
	return &Checker{collector: collector, wanted: notify.New()}
}

// Run checks whenever somebody asks, until ctx ends.
func (c *Checker) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wanted:
		}
		c.collector.askOnce(ctx)
		found := c.collector.Collect(time.Now()).found
		c.mu.Lock()
		close(c.done)
		c.found, c.at, c.done = found, time.Now(), nil
		c.mu.Unlock()
	}
}

// Troubles are those of now, as trouble.Find gives them. If ctx ends before the queue answers, they are those of the
// check before, and the check goes on for whoever asks next. known is false where there was no check of late.
func (c *Checker) Troubles(ctx context.Context) (found []health.Trouble, known bool) {
	if done := c.begin(); done != nil {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) > usableFor {
		return nil, false
	}
	return c.found, true
}

// begin a check unless one is under way. Nil: the last check is fresh.
func (c *Checker) begin() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.done == nil && time.Since(c.at) > freshFor {
		c.done = make(chan struct{})
		c.wanted.Send()
	}
	return c.done
}

// askOnce asks the queue and the other edges, and waits for their answers.
func (l *Collector) askOnce(ctx context.Context) {
	var queue sync.WaitGroup
	queue.Go(func() { l.ask(ctx) })
	defer queue.Wait()
	l.neighbors.forget()
	others := l.Others()
	if len(others) == 0 {
		return
	}
	incomplete, complete := context.WithCancel(ctx)
	defer complete()
	defer l.Hear(func(m *wire.LoadReport) {
		l.neighbors.heard(time.Now(), m)
		if !l.neighbors.missing(others) {
			complete()
		}
	})()
	for range reportAsks {
		l.AskLoads()
		if !notify.Pause(incomplete, reportWithin) {
			return
		}
	}
}
