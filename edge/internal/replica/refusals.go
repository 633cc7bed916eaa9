package replica

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// refusalReportTTL is how long `slimfaas doctor` reports a refused call.
const refusalReportTTL = 24 * time.Hour

// A refusal is a call that was denied for a reason that may surprise the function's owner.
type refusal struct {
	at           time.Time
	caller       string // as in wire.Refusal
	subscription string // the event or stream of a publisher
}

func (f *Function) newRefusal(caller netip.Addr, now time.Time) *refusal {
	return &refusal{at: now, caller: cmp.Or(f.set.OwnerNameOf(caller), caller.String())}
}

func (r *refusal) isRecent(now time.Time) bool { return r != nil && now.Sub(r.at) < refusalReportTTL }

// RecordForwardedRefusal notes that a replica's request met a private path or a required key, because it had
// X-Forwarded-For. origin is the replica's function, or nil if only its address is known.
func (f *Function) RecordForwardedRefusal(caller netip.Addr, origin *Function, now time.Time) {
	last := f.newRefusal(caller, now)
	if origin != nil {
		last.caller = origin.Name()
	}
	f.lastForwardedRefusal.Store(last)
}

// ForwardedRefusals returns the last such refusal of each function that has had one recently, and still has such rules.
func (s *Set) ForwardedRefusals(now time.Time) (refusals []*wire.Refusal) {
	for _, f := range s.All() {
		spec := f.Spec()
		hasRules := spec.RequireKey || spec.HasUnclearRules || len(spec.PathsStartWithVisibility) > 0
		if last := f.lastForwardedRefusal.Load(); last.isRecent(now) && hasRules {
			refusals = append(refusals, &wire.Refusal{Function: f.Name(), Caller: last.caller})
		}
	}
	return refusals
}

// HasOwnAddress reports whether the function's owner has given it a host name, or routes a Service to it. A host name
// counts even while another function holds it.
func (f *Function) HasOwnAddress() bool {
	return f.Spec().HasOwnHost || slices.ContainsFunc(f.Ports(), func(p *Port) bool { return p.ForService })
}

// ownAddress returns the first such address, or "" if none of them applies.
func (f *Function) ownAddress() string {
	spec := f.Spec()
	for _, host := range spec.Hosts {
		if host != spec.AddedHost {
			return host
		}
	}
	if len(spec.HostPaths) > 0 {
		return spec.HostPaths[0].String()
	}
	for _, port := range f.Ports() {
		if port.ForService {
			return port.ServiceHost
		}
	}
	return ""
}

// RecordOtherAddressRefusal notes that an external caller was refused, because it did not use the function's own
// address.
func (f *Function) RecordOtherAddressRefusal(caller netip.Addr, now time.Time) {
	f.lastOtherAddressRefusal.Store(f.newRefusal(caller, now))
}

// OtherAddressRefusals returns the last such refusal of each function that has had one recently, and would repeat it.
func (s *Set) OtherAddressRefusals(now time.Time) (refusals []*wire.Refusal) {
	for _, f := range s.All() {
		if last := f.lastOtherAddressRefusal.Load(); last.isRecent(now) && f.HasOwnAddress() && !f.Spec().RequireKey {
			refusals = append(refusals, &wire.Refusal{Function: f.Name(), Caller: last.caller, OwnAddress: f.ownAddress()})
		}
	}
	return refusals
}

// RecordPublisherRefusal notes that the function's keys or host name kept an event or a stream message from it.
// keyHolder is empty if the publisher had no key.
func (f *Function) RecordPublisherRefusal(subscription, keyHolder string, now time.Time) {
	f.lastPublisherRefusal.Store(&refusal{at: now, caller: keyHolder, subscription: subscription})
}

// PublisherRefusals returns the last such refusal of each function that has had one recently, and still has such rules.
func (s *Set) PublisherRefusals(now time.Time) (refusals []*wire.Refusal) {
	for _, f := range s.All() {
		last, spec := f.lastPublisherRefusal.Load(), f.Spec()
		if !last.isRecent(now) || (!spec.RequireKey && !spec.HasOwnHost) || spec.HasPrefixFor(last.subscription) {
			continue
		}
		refusals = append(refusals, &wire.Refusal{Function: f.Name(), Caller: last.caller, Subscription: last.subscription})
	}
	return refusals
}
