// Package events delivers a published event: it calls every ready replica of every subscriber, tries again, and reports on
// each. Edges share the calls of a large event (ADR 20). Events are not stored: a replica that is not
// there now does not get it.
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

// Options of a Publisher. All are required, except Bus.
type Options struct {
	Functions *replica.Set
	// By carries calls to replicas.
	By upstream.Carrier
	// Awake wakes a function. It returns when a replica may be called, or when the patience is over.
	Awake func(ctx context.Context, f *replica.Function, patience time.Duration) error
	// Concurrency is how many calls of one event, or of one share of it, this edge has open at once. A delivery that
	// waits for its next attempt is not open.
	Concurrency int
	// Bus and Roster are needed to share large events. Without a Bus this edge makes all calls.
	Bus    Bus
	Roster *Roster
	// Drain is how long the stop waits for deliveries under way.
	Drain  time.Duration
	Recent *recent.Log // remembers deliveries
	Log    *slog.Logger
}

// Publisher delivers events. It is safe for concurrent use. Close it at the end.
type Publisher struct {
	opts      Options
	transport message.Transport
	running   sync.WaitGroup
	shares    struct{ helped, notTaken, silent atomic.Uint64 }
	published struct{ delivered, failed, unheard atomic.Uint64 }

	mu      sync.Mutex // guards the fields below
	cancels map[uint64]context.CancelFunc
	next    uint64
	closed  bool
	offers  map[string]offer // by id
	helping int              // how many shares of other edges are being called
}

// Shares counts the shares of events that other edges have called, did not take, or fell silent over.
func (p *Publisher) Shares() (helped, notTaken, silent uint64) {
	return p.shares.helped.Load(), p.shares.notTaken.Load(), p.shares.silent.Load()
}

// Published counts the events that came to their end: delivered to every replica, failed at one of them at least, or heard by none because
// none was ready.
func (p *Publisher) Published() (delivered, failed, unheard uint64) {
	return p.published.delivered.Load(), p.published.failed.Load(), p.published.unheard.Load()
}

// NewPublisher returns a Publisher.
func NewPublisher(opts Options) *Publisher {
	return &Publisher{opts: opts, transport: message.Transport{By: opts.By}, cancels: map[uint64]context.CancelFunc{}, offers: map[string]offer{}}
}

// errClosed means that the edge stops and takes no events.
var errClosed = errors.New("the edge is stopping")

// Publish starts the delivery of an event. permitted is false if nobody whom this caller may reach subscribes to it.
// ended is called with the report when every delivery has ended, whether or not ctx has ended before: a caller that
// leaves stops nothing. If nothing was started, ended is called at once. The report is in the order of function and
// replica. With credentials, the publisher's Authorization and Cookie go to every subscriber: see mayHaveCredentials.
func (p *Publisher) Publish(ctx context.Context, event string, from access.Caller, credentials bool, request *wire.StoredRequest, ended func()) (report <-chan []*wire.EventResult, permitted bool, err error) {
	subscribers := p.subscribers(event, from)
	if len(subscribers) == 0 {
		ended()
		return nil, false, nil
	}
	ctx, done, ok := p.begin(ctx)
	if !ok {
		ended()
		return nil, true, errClosed
	}
	results := make(chan []*wire.EventResult, 1)
	go func() {
		defer done()
		defer ended()
		results <- p.deliver(ctx, event, subscribers, request, p.mayHaveCredentials(from, credentials))
	}()
	return results, true, nil
}

// begin registers an event that outlives its caller, but not the Publisher: Close waits for done.
func (p *Publisher) begin(ctx context.Context) (context.Context, func(), bool) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		cancel()
		return nil, nil, false
	}
	p.next++
	number := p.next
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

// Close takes no more events. It waits for deliveries under way, for Options.Drain at most, and cuts the rest.
func (p *Publisher) Close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	cut := time.AfterFunc(p.opts.Drain, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.opts.Log.Warn("events did not end in time, cutting them", "after", p.opts.Drain, "events", len(p.cancels))
		for _, cancel := range p.cancels {
			cancel()
		}
	})
	p.running.Wait()
	cut.Stop()
}

// subscribers returns the functions that subscribe to the event and that this caller may reach, by name.
func (p *Publisher) subscribers(event string, from access.Caller) []*replica.Function {
	return slices.DeleteFunc(slices.Clone(p.opts.Functions.Subscribers(event)), func(f *replica.Function) bool {
		subscription, ok := f.Spec().Subscription(event)
		return !ok || !f.Hears(from.Addr) ||
			subscription.Visibility != function.Public && !from.Internal && (from.Page || !f.Trusts(from.Addr))
	})
}

// mayHaveCredentials says which subscribers get the publisher's Authorization and Cookie. Those in its own namespace
// do, because they check them. All do if there is only one namespace, or if the publisher asks for it.
func (p *Publisher) mayHaveCredentials(from access.Caller, everywhere bool) func(*replica.Function) bool {
	if everywhere || !p.opts.Functions.HasMultipleNamespaces() {
		return func(*replica.Function) bool { return true }
	}
	return func(f *replica.Function) bool { return f.Neighbor(from.Addr) }
}

// deliver calls every ready replica, and waits for all of them. A subscriber with SlimFaas/EventsWake is woken if none
// is ready, and then the replicas that are ready are called.
func (p *Publisher) deliver(ctx context.Context, event string, subscribers []*replica.Function, request *wire.StoredRequest, credentials func(*replica.Function) bool) []*wire.EventResult {
	open := make(chan struct{}, max(1, p.opts.Concurrency))
	lines := make([][]*wire.EventResult, len(subscribers)) // by subscriber; one goroutine writes each
	public := isPublic(event, subscribers)
	deliveries := func(i int, f *replica.Function) (all []*delivery) {
		retry := retryFrom(f.Spec().Configuration.DefaultPublish)
		for _, r := range f.EventTargets() {
			d := newDelivery(p, f, f.Name(), r.Name, retry, open, request)
			d.event, d.anonymous, d.public = event, !credentials(f), public
			lines[i], all = append(lines[i], d.result), append(all, d)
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
		if f.OfWorkers() { // never shared: a share does not say whether the event is public
			call(deliveries(i, f))
			continue
		}
		if !f.Spec().EventsWake || len(f.Ready()) > 0 {
			ready = append(ready, deliveries(i, f)...)
			continue
		}
		calls.Go(func() {
			began := time.Now()
			patience := time.Duration(max(1, f.Spec().Configuration.DefaultPublish.HttpTimeout)) * time.Second
			if err := p.opts.Awake(ctx, f, patience); err != nil {
				lines[i] = []*wire.EventResult{{Function: f.Name(), Error: err.Error(), DurationMs: uint64(time.Since(began).Milliseconds())}}
				return
			}
			call(deliveries(i, f))
		})
	}
	mine, shares := p.share(event, ready, request)
	for _, s := range shares {
		calls.Go(func() { call(p.ask(ctx, s)) })
	}
	call(mine)
	calls.Wait()
	results := slices.Concat([]*wire.EventResult{}, slices.Concat(lines...)) // so that the report is never null
	results = slices.DeleteFunc(results, p.isWithheld)
	p.tell(event, results)
	return results
}

// tell counts the event, and logs its failures in one line, with the first of them in full.
func (p *Publisher) tell(event string, results []*wire.EventResult) {
	p.opts.Recent.Event(event, time.Now().UnixMilli(), results)
	var failed []*wire.EventResult
	for _, r := range results {
		if r.Error != "" {
			failed = append(failed, r)
		}
	}
	switch {
	case len(results) == 0:
		p.published.unheard.Add(1)
	case len(failed) == 0:
		p.published.delivered.Add(1)
	default:
		p.published.failed.Add(1)
		first := failed[0]
		p.opts.Log.Info("event not delivered everywhere", "event", event, "replicas", len(results), "failed", len(failed),
			"fn", first.Function, "replica", first.Replica, "status", first.Status, "tries", first.Tries, "reason", first.Error)
	}
}
