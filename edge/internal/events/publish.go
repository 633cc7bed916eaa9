// Package events delivers published events. It calls every ready replica of every subscriber, retries
// failures, and reports the result for each replica. Events are not stored, so a replica that is not ready at
// that moment misses them.
//
// Edges divide the calls of a large event among themselves (ADR 20). The edge that received the event is the
// origin. It offers a share, which is a subset of the calls, to each of several other edges, the helpers. A
// helper acknowledges the offer, waits for the origin's begin message, makes the calls, and reports their
// results over the bus. The origin itself makes any call that no helper reports.
package events

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/recent"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Options configures a Publisher. All fields are required except Bus and Roster.
type Options struct {
	Functions *replica.Set
	// Transport reaches the replicas.
	Transport upstream.Transport
	// Wake wakes a function. It returns when a replica can be called, or with an error after timeout.
	Wake func(ctx context.Context, f *replica.Function, timeout time.Duration) error
	// Concurrency limits the concurrent calls that this edge makes for one event or one share. A delivery
	// that is waiting to retry does not count.
	Concurrency int
	// Bus and Roster are needed to share large events. Without a Bus, this edge makes all calls.
	Bus    Bus
	Roster *Roster
	// DrainTimeout is how long Close waits for running deliveries.
	DrainTimeout time.Duration
	Recent       *recent.Log // records recent deliveries
	Log          *slog.Logger
}

// Publisher delivers events. It is safe for concurrent use, and must be closed.
type Publisher struct {
	opts      Options
	transport message.Transport
	running   sync.WaitGroup
	shares    struct{ completed, declined, timedOut atomic.Uint64 }
	published struct{ delivered, failed, noRecipients atomic.Uint64 }

	mu              sync.Mutex // guards the fields below
	cancels         map[uint64]context.CancelFunc
	lastEventNumber uint64
	closed          bool
	offers          map[string]offer // by share ID
	runningShares   int              // shares of other edges that this edge is delivering
}

// ShareCounts returns how many of this edge's shares a helper has completed, declined, or stopped reporting
// on.
func (p *Publisher) ShareCounts() (helped, declined, silent uint64) {
	return p.shares.completed.Load(), p.shares.declined.Load(), p.shares.timedOut.Load()
}

// EventCounts returns how many events were delivered to every replica, failed for at least one, or found no
// ready replica.
func (p *Publisher) EventCounts() (delivered, failed, noRecipients uint64) {
	return p.published.delivered.Load(), p.published.failed.Load(), p.published.noRecipients.Load()
}

// NewPublisher returns a Publisher.
func NewPublisher(opts Options) *Publisher {
	return &Publisher{
		opts: opts, transport: message.Transport{Upstream: opts.Transport}, cancels: map[uint64]context.CancelFunc{},
		offers: map[string]offer{},
	}
}

// errClosed means that the edge is shutting down and accepts no more events.
var errClosed = errors.New("the edge is stopping")

// Publish starts the delivery of an event. permitted is false if the event has no subscriber that the caller
// may reach. The report arrives when all deliveries have finished, ordered by function and replica.
//
// Canceling ctx does not stop the deliveries. onDone is called exactly once: when they have finished, or
// immediately if none was started. If forwardCredentials is set, every subscriber gets the publisher's
// Authorization and Cookie headers; see credentialsFilter.
func (p *Publisher) Publish(
	ctx context.Context, event string, from access.Caller, forwardCredentials bool, request *wire.StoredRequest,
	onDone func(),
) (report <-chan []*wire.EventResult, permitted bool, err error) {
	subscribers := p.permittedSubscribers(event, from)
	if len(subscribers) == 0 {
		onDone()
		return nil, false, nil
	}
	ctx, done, ok := p.trackEvent(ctx)
	if !ok {
		onDone()
		return nil, true, errClosed
	}
	results := make(chan []*wire.EventResult, 1)
	go func() {
		defer done()
		defer onDone()
		results <- p.deliverEvent(ctx, event, subscribers, request, p.credentialsFilter(from, forwardCredentials))
	}()
	return results, true, nil
}

// trackEvent registers a running event or share. The returned context outlives ctx but not the Publisher, and
// Close waits until the returned function is called. The last result is false if the Publisher is closed.
func (p *Publisher) trackEvent(ctx context.Context) (context.Context, func(), bool) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		cancel()
		return nil, nil, false
	}
	p.lastEventNumber++
	number := p.lastEventNumber
	p.cancels[number] = cancel
	p.running.Add(1)
	return ctx, func() {
		defer p.running.Done()
		cancel()
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.cancels, number)
	}, true
}

// Close rejects new events and waits for running deliveries. After Options.DrainTimeout it cancels them.
func (p *Publisher) Close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	drainTimer := time.AfterFunc(p.opts.DrainTimeout, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.opts.Log.Warn("drain timed out; canceling running events", "after", p.opts.DrainTimeout, "events", len(p.cancels))
		for _, cancel := range p.cancels {
			cancel()
		}
	})
	p.running.Wait()
	drainTimer.Stop()
}

// permittedSubscribers returns the subscribers of the event that the caller may reach, sorted by name.
func (p *Publisher) permittedSubscribers(event string, from access.Caller) []*replica.Function {
	return slices.DeleteFunc(slices.Clone(p.opts.Functions.Subscribers(event)), func(f *replica.Function) bool {
		subscription, ok := f.Spec().Subscription(event)
		return !ok || !f.AcceptsEventsFrom(from.Addr) ||
			subscription.Visibility != function.Public && !from.Internal && (from.FromWebPage || !f.Trusts(from.Addr))
	})
}

// credentialsFilter returns a function that reports whether a subscriber gets the publisher's Authorization
// and Cookie headers. Subscribers in the publisher's namespace do, because they need to check them. All
// subscribers do if there is only one namespace, or if everywhere is set.
func (p *Publisher) credentialsFilter(from access.Caller, everywhere bool) func(*replica.Function) bool {
	if everywhere || !p.opts.Functions.HasMultipleNamespaces() {
		return func(*replica.Function) bool { return true }
	}
	return func(f *replica.Function) bool { return f.SharesNamespaceWith(from.Addr) }
}

// deliverEvent calls every ready replica of the subscribers and waits for the results. A subscriber with
// SlimFaas/EventsWake that has no ready replica is woken first.
func (p *Publisher) deliverEvent(
	ctx context.Context, event string, subscribers []*replica.Function, request *wire.StoredRequest, getsCredentials func(
		*replica.Function,
	) bool,
) []*wire.EventResult {
	slots := make(chan struct{}, max(1, p.opts.Concurrency))
	bySubscriber := make([][]*wire.EventResult, len(subscribers)) // each element is written by one goroutine
	public := isPublic(event, subscribers)
	deliveries := func(i int, f *replica.Function) (all []*delivery) {
		retry := retryPolicyFromConfig(f.Spec().Configuration.DefaultPublish)
		for _, r := range f.EventTargets() {
			d := newDelivery(p, f, f.Name(), r.Name, retry, slots, request)
			d.event, d.stripCredentials, d.public = event, !getsCredentials(f), public
			bySubscriber[i], all = append(bySubscriber[i], d.result), append(all, d)
		}
		return all
	}
	var calls sync.WaitGroup
	call := func(all []*delivery) {
		for _, d := range all {
			calls.Go(func() { d.run(ctx) })
		}
	}
	var ready []*delivery
	for i, f := range subscribers {
		if f.HasWorkers() { // never shared: a share does not say whether the event is public
			call(deliveries(i, f))
			continue
		}
		if !f.Spec().EventsWake || len(f.Ready()) > 0 {
			ready = append(ready, deliveries(i, f)...)
			continue
		}
		calls.Go(func() {
			began := time.Now()
			timeout := time.Duration(max(1, f.Spec().Configuration.DefaultPublish.HttpTimeout)) * time.Second
			if err := p.opts.Wake(ctx, f, timeout); err != nil {
				bySubscriber[i] = []*wire.EventResult{
					{Function: f.Name(), Error: err.Error(), DurationMs: uint64(time.Since(began).Milliseconds())},
				}
				return
			}
			call(deliveries(i, f))
		})
	}
	local, shares := p.splitDeliveries(event, ready, request)
	for _, s := range shares {
		calls.Go(func() { call(p.delegateShare(ctx, s)) })
	}
	call(local)
	calls.Wait()
	results := slices.Concat([]*wire.EventResult{}, slices.Concat(bySubscriber...)) // so that the report is never null
	results = slices.DeleteFunc(results, p.isWithheld)
	p.recordOutcome(event, results)
	return results
}

// recordOutcome counts a finished event. If deliveries failed, it logs one line with the details of the
// first.
func (p *Publisher) recordOutcome(event string, results []*wire.EventResult) {
	p.opts.Recent.AddEvent(event, time.Now().UnixMilli(), results)
	var failed []*wire.EventResult
	for _, r := range results {
		if r.Error != "" {
			failed = append(failed, r)
		}
	}
	switch {
	case len(results) == 0:
		p.published.noRecipients.Add(1)
	case len(failed) == 0:
		p.published.delivered.Add(1)
	default:
		p.published.failed.Add(1)
		first := failed[0]
		p.opts.Log.Info("event not delivered everywhere", "event", event, "replicas", len(results), "failed", len(failed),
			"fn", first.Function, "replica", first.Replica, "status", first.Status, "tries", first.Tries, "reason", first.Error)
	}
}
