package events

import (
	"context"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxPendingOffers limits the shares of other edges that wait for their begin message, and
	// maxRunningShares those that are being delivered.
	maxPendingOffers = 64
	maxRunningShares = 64
	// offerTTL is how long an offer waits for its begin message. A later begin is ignored, because the origin
	// may already have taken the share back.
	offerTTL = wire.EventHelperTimeout / 2
	// helperReportInterval is the longest time between two replies of a helper, which shows the origin that
	// it is alive.
	helperReportInterval = wire.EventHelperTimeout / 4
	// resultsPerMessage keeps a reply below wire.MaxBusMessage, given names under 254 bytes and errors under
	// 301.
	resultsPerMessage = 64
)

// offer is a share that this edge has acknowledged, and that waits for its begin message.
type offer struct {
	share      *wire.EventShare
	reply      string
	receivedAt time.Time
}

// HandleShare handles a bus message from an edge that wants help with an event: either the offer of a share,
// or the message to begin it. reply is the subject on which that edge listens. HandleShare does not block.
func (p *Publisher) HandleShare(m *wire.EventShare, reply string) {
	if m.GetBegin() {
		p.startShare(string(m.GetId()))
		return
	}
	if !p.acceptOffer(m, reply) {
		p.replyToOrigin(reply, &wire.EventShareReply{Edge: p.opts.Roster.Edge, Refused: true})
		return
	}
	p.replyToOrigin(reply, &wire.EventShareReply{Edge: p.opts.Roster.Edge})
}

// acceptOffer stores an offer and reports whether this edge has capacity for it.
func (p *Publisher) acceptOffer(m *wire.EventShare, reply string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, o := range p.offers {
		if time.Since(o.receivedAt) > offerTTL {
			delete(p.offers, id)
		}
	}
	if p.closed || len(p.offers) >= maxPendingOffers || p.runningShares >= maxRunningShares {
		return false
	}
	p.offers[string(m.GetId())] = offer{m, reply, time.Now()}
	return true
}

// startShare starts the deliveries of the offer with the given ID, at most once.
func (p *Publisher) startShare(id string) {
	p.mu.Lock()
	o, ok := p.offers[id]
	delete(p.offers, id)
	ok = ok && time.Since(o.receivedAt) <= offerTTL
	if ok {
		p.runningShares++
	}
	p.mu.Unlock()
	if !ok {
		return
	}
	ctx, done, ok := p.trackEvent(context.Background())
	release := func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.runningShares--
	}
	if !ok { // closed meanwhile: the origin times out and makes the calls itself
		release()
		return
	}
	go func() {
		defer done()
		defer release()
		p.runShare(ctx, o)
	}()
}

// runShare makes the calls of a share and reports each result to the origin.
func (p *Publisher) runShare(ctx context.Context, o offer) {
	slots := make(chan struct{}, max(1, p.opts.Concurrency))
	results := make(chan *wire.EventResult, resultsPerMessage)
	var calls sync.WaitGroup
	remaining := 0
	for _, t := range o.share.GetTargets() {
		f, known := p.opts.Functions.Get(t.GetFunction())
		for _, name := range t.GetReplicas() {
			remaining++
			d := newDelivery(p, f, t.GetFunction(), name, retryPolicyFromTarget(t), slots, o.share.GetRequest())
			d.event = o.share.GetEvent()
			d.stripCredentials = t.GetWithoutCredentials()
			calls.Go(func() {
				if known {
					d.run(ctx)
				}
				results <- d.result
			})
		}
	}
	tick := time.NewTicker(helperReportInterval)
	defer tick.Stop()
	for remaining > 0 {
		reply := &wire.EventShareReply{Edge: p.opts.Roster.Edge}
		select {
		case r := <-results:
			reply.Results = append(reply.Results, r)
			for more := true; more && len(reply.Results) < resultsPerMessage; {
				select {
				case r := <-results:
					reply.Results = append(reply.Results, r)
				default:
					more = false
				}
			}
			remaining -= len(reply.Results)
		case <-tick.C:
		}
		p.replyToOrigin(o.reply, reply)
	}
	calls.Wait()
}

// replyToOrigin sends m to the edge that offered a share. If the reply is lost, that edge times out.
func (p *Publisher) replyToOrigin(reply string, m *wire.EventShareReply) {
	if err := p.opts.Bus.Respond(reply, m); err != nil {
		p.opts.Log.Debug("reply to a shared event not sent", "err", err)
	}
}
