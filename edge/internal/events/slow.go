package events

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// A delivery that has been open for slowDeliveryAfter counts as slowDeliveryBytes against new events, which is about
	// the memory of its goroutine and connection. Quick ones are free, so that a large fan-out refuses nothing.
	slowDeliveryAfter = time.Second
	slowDeliveryBytes = 16 << 10
	// hangingDeliveryAfter is the age from which `slimfaas doctor` names a delivery's subscriber.
	hangingDeliveryAfter = 10 * time.Second
	// refusalReportTTL is how long it reports that events were refused.
	refusalReportTTL = time.Minute
)

// slowDelivery is the entry of a delivery in Publisher.slowDeliveries.
type slowDelivery struct {
	openedAt time.Time
	refund   func()
}

// chargeIfSlow counts d against new events from slowDeliveryAfter on, until end is called.
func (p *Publisher) chargeIfSlow(d *delivery) (end func()) {
	hasEnded := false // guarded by p.mu
	timer := time.AfterFunc(slowDeliveryAfter, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !hasEnded {
			p.slowDeliveries[d] = slowDelivery{
				openedAt: time.Now().Add(-slowDeliveryAfter),
				refund:   p.opts.Budget.Charge(slowDeliveryBytes),
			}
		}
	})
	return func() {
		if timer.Stop() {
			return
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		hasEnded = true
		if slow, ok := p.slowDeliveries[d]; ok {
			slow.refund()
			delete(p.slowDeliveries, d)
		}
	}
}

// HangingSubscribers returns the functions whose deliveries have been open for hangingDeliveryAfter, sorted by name.
func (p *Publisher) HangingSubscribers() (subscribers []*wire.HangingSubscriber) {
	refusesEvents := p.opts.Budget.HasRefusedWithin(refusalReportTTL)
	byName := map[string]*wire.HangingSubscriber{}
	p.mu.Lock()
	defer p.mu.Unlock()
	for d, slow := range p.slowDeliveries {
		if time.Since(slow.openedAt) < hangingDeliveryAfter {
			continue
		}
		if byName[d.functionName] == nil {
			byName[d.functionName] = &wire.HangingSubscriber{Function: d.functionName, RefusesEvents: refusesEvents}
		}
		byName[d.functionName].Deliveries++
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		subscribers = append(subscribers, byName[name])
	}
	return subscribers
}
