package replica

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A replica or job run can make calls before its platform reports its address. These limits say for how long an
// unknown address may be such a caller.
const (
	// addressReportTimeout applies to every unknown address, from when a replica is listed without one.
	addressReportTimeout = 10 * time.Second
	// lateStartTimeout applies from an address's first request, while a replica takes longer than that. It may be
	// pulling its image, but it may also be stuck, and must not delay the same callers again and again.
	lateStartTimeout = 5 * time.Second
	// unannouncedStartTimeout applies from the first request of an address in Set.LocalNetworks. It covers a
	// container that its user or its restart policy has started.
	unannouncedStartTimeout = time.Second
	// unknownAddressTTL is the silence after which the next request of an address counts as its first.
	unknownAddressTTL   = time.Minute
	maxUnknownAddresses = 1024
)

// startingCallers tracks the replicas and job runs whose addresses are not in the function table yet. The zero value
// is ready to use.
type startingCallers struct {
	mu       sync.Mutex
	awaited  map[string][]string // awaitedReplicas, by record
	newestAt time.Time           // when a replica was last added to awaited
	unknown  map[netip.Addr]unknownAddress
	prunedAt time.Time
	changed  chan struct{} // closed by the next record; nil if nobody is waiting
}

type unknownAddress struct{ firstSeenAt, lastSeenAt time.Time }

// awaitedReplicas returns a key for each replica or run of a record that will be an internal caller once its address
// is known.
func awaitedReplicas(rec *wire.FunctionRecord, spec *function.Specification) (keys []string) {
	if rec.GetDeleted() || spec == nil || spec.DefaultTrust != function.Trusted || rec.GetKind() == wire.KindWorker {
		return nil
	}
	unlisted := int(rec.GetWanted())
	for _, r := range rec.GetReplicas() {
		if r.GetState() != wire.ReplicaState_REPLICA_STATE_GONE {
			unlisted--
		}
		if awaitsAddress(rec, r) {
			keys = append(keys, incarnationKeyOf(r))
		}
	}
	if unlisted > 0 {
		keys = append(keys, strconv.Itoa(unlisted))
	}
	return keys
}

func awaitsAddress(rec *wire.FunctionRecord, r *wire.Replica) bool {
	if r.GetIdentity() != nil {
		return r.GetIdentity().GetPending()
	}
	isStarting := r.GetState() == wire.ReplicaState_REPLICA_STATE_PENDING ||
		r.GetState() == wire.ReplicaState_REPLICA_STATE_STARTING
	hasFailed := r.Condition().Cause != "" && rec.GetWorkload() == "" // on Kubernetes, a healthy start may have one too
	return isStarting && r.GetHost() == "" && !r.GetSharedAddress() && !hasFailed
}

// update sets the awaited replicas of a record, whose addresses must already be indexed, and wakes the waiters.
func (c *startingCallers) update(now time.Time, record string, keys []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
	old := c.awaited[record]
	if len(keys) == 0 {
		delete(c.awaited, record)
		return
	}
	if c.awaited == nil {
		c.awaited = map[string][]string{}
	}
	c.awaited[record] = keys
	if slices.ContainsFunc(keys, func(key string) bool { return !slices.Contains(old, key) }) {
		c.newestAt = now
		clear(c.unknown) // any of these addresses may go to the new replica
	}
}

// trackAddress notes a request from an unknown address, and returns for how much longer the address may turn out to
// be a replica's. The result is not positive if it cannot.
func (c *startingCallers) trackAddress(now time.Time, addr netip.Addr, isLocal bool) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case len(c.awaited) > 0:
		firstSeenAt := c.recordRequest(now, addr)
		return max(c.newestAt.Add(addressReportTimeout).Sub(now), firstSeenAt.Add(lateStartTimeout).Sub(now))
	case isLocal:
		return c.recordRequest(now, addr).Add(unannouncedStartTimeout).Sub(now)
	}
	return 0
}

// recordRequest notes a request from addr and returns the time of its first one, or zero if too many addresses are
// tracked. c.mu must be held.
func (c *startingCallers) recordRequest(now time.Time, addr netip.Addr) time.Time {
	isStale := func(_ netip.Addr, seen unknownAddress) bool { return now.Sub(seen.lastSeenAt) > unknownAddressTTL }
	if now.Sub(c.prunedAt) > unknownAddressTTL {
		maps.DeleteFunc(c.unknown, isStale)
		c.prunedAt = now
	}
	seen, isTracked := c.unknown[addr]
	if !isTracked && len(c.unknown) >= maxUnknownAddresses {
		return time.Time{}
	}
	if isStale(addr, seen) {
		seen.firstSeenAt = now
	}
	seen.lastSeenAt = now
	if c.unknown == nil {
		c.unknown = map[netip.Addr]unknownAddress{}
	}
	c.unknown[addr] = seen
	return seen.firstSeenAt
}

// forget makes the next request from addr count as its first.
func (c *startingCallers) forget(addr netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.unknown, addr)
}

func (c *startingCallers) changeSignal() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return c.changed
}

func (s *Set) trackAddress(addr netip.Addr) (remainingWait time.Duration) {
	if !addr.IsValid() || len(s.ownersOf(addr)) > 0 {
		return 0
	}
	isLocal := slices.ContainsFunc(s.LocalNetworks, func(network netip.Prefix) bool {
		// The first address is the gateway, from which Docker relays the callers of published ports.
		return network.Contains(addr) && addr != network.Masked().Addr().Next()
	})
	return s.starting.trackAddress(time.Now(), addr, isLocal)
}

// TrackCaller notes a request from addr, and reports whether the caller could be a replica or job run that has started
// before its address reached the function table.
func (s *Set) TrackCaller(addr netip.Addr) (mayBeStarting bool) { return s.trackAddress(addr) > 0 }

// WaitForAddress waits until TrackCaller would return false, or ctx ends.
func (s *Set) WaitForAddress(ctx context.Context, addr netip.Addr) {
	for ctx.Err() == nil {
		changed := s.starting.changeSignal()
		remaining := s.trackAddress(addr)
		if remaining <= 0 {
			return
		}
		select {
		case <-changed:
		case <-time.After(remaining):
		case <-ctx.Done():
		}
	}
}
