package replica

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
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
	isAwaiting atomic.Bool // awaited is not empty

	mu       sync.Mutex
	awaited  map[string]map[string]awaitedReplica // by record, and by the keys of awaitedReplicas
	newestAt time.Time                            // when a replica was last added to awaited
	pods     map[string]map[netip.Addr]time.Time  // by record: since when it has listed each of runningPods
	unknown  map[netip.Addr]unknownAddress
	prunedAt time.Time
	changed  chan struct{} // closed by the next record; nil if nobody is waiting
}

type awaitedReplica struct {
	listedAt time.Time
	// earliestStart is when it could begin to run, or zero if that is unknown. That is before listedAt if its record
	// first only wanted it, or came late.
	earliestStart time.Time
}

// unlistedKeyPrefix begins the key that stands for the replicas that a record wants, but does not list yet.
const unlistedKeyPrefix = "+"

type unknownAddress struct{ firstSeenAt, lastSeenAt time.Time }

// awaitedReplicas returns a key for each replica or run of a record that will be an internal caller once its address
// is known, with the time at which it could begin to run.
func awaitedReplicas(now time.Time, rec *wire.FunctionRecord, spec *function.Specification) map[string]time.Time {
	if rec.GetDeleted() || spec == nil || spec.DefaultTrust != function.Trusted || rec.GetKind() == wire.KindWorker {
		return nil
	}
	starts := map[string]time.Time{}
	unlisted := int(rec.GetDesiredReplicas())
	for _, r := range rec.GetReplicas() {
		if r.GetState() != wire.ReplicaState_REPLICA_STATE_GONE {
			unlisted--
		}
		if awaitsAddress(rec, r) {
			starts[incarnationKeyOf(r)] = earliestStart(now, r)
		}
	}
	if unlisted > 0 {
		starts[unlistedKeyPrefix+strconv.Itoa(unlisted)] = now
	}
	return starts
}

// earliestStart returns when a replica that awaits its address could begin to run. It is zero if the scaler does not
// know, so that no publisher counts as older.
func earliestStart(now time.Time, r *wire.Replica) time.Time {
	if r.GetIdentity() == nil {
		return now
	}
	if unixMs := r.GetIdentity().GetPendingSinceUnixMs(); unixMs != 0 {
		return time.UnixMilli(unixMs)
	}
	return time.Time{}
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
func (c *startingCallers) update(now time.Time, record string, starts map[string]time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() { c.isAwaiting.Store(len(c.awaited) > 0) }()
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
	old := c.awaited[record]
	if len(starts) == 0 {
		delete(c.awaited, record)
		return
	}
	announcedAt := now
	for key, r := range old {
		if strings.HasPrefix(key, unlistedKeyPrefix) {
			announcedAt = r.earliestStart
		}
	}
	replicas := make(map[string]awaitedReplica, len(starts))
	for key, start := range starts {
		r, isOld := old[key]
		if !isOld {
			r = awaitedReplica{listedAt: now, earliestStart: announcedAt}
			if start.Before(announcedAt) {
				r.earliestStart = start
			}
			c.newestAt = now
			if len(c.unknown) > maxUnknownAddresses/2 {
				clear(c.unknown) // the new replica's address must find a free entry
			}
		}
		replicas[key] = r
	}
	if c.awaited == nil {
		c.awaited = map[string]map[string]awaitedReplica{}
	}
	c.awaited[record] = replicas
}

// updatePods sets the addresses of the running pods that a record lists.
func (c *startingCallers) updatePods(now time.Time, record string, addresses []netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(addresses) == 0 {
		delete(c.pods, record)
		return
	}
	pods := make(map[netip.Addr]time.Time, len(addresses))
	for _, addr := range addresses {
		pods[addr] = cmp.Or(c.pods[record][addr], now)
	}
	if c.pods == nil {
		c.pods = map[string]map[netip.Addr]time.Time{}
	}
	c.pods[record] = pods
}

// runningSince returns the earliest time at which a caller is known to have existed: when it connected, or when a
// record began to list its address as a pod's. It is zero if neither is known.
func (c *startingCallers) runningSince(addr netip.Addr, connectedAt time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	since := connectedAt
	for _, pods := range c.pods {
		if listedAt, ok := pods[addr]; ok && (since.IsZero() || listedAt.Before(since)) {
			since = listedAt
		}
	}
	return since
}

// An unknownCaller is a caller whose address is not that of a replica or job run in the function table.
type unknownCaller struct {
	addr         netip.Addr
	isLocal      bool      // addr is in Set.LocalNetworks
	runningSince time.Time // zero if its age is not considered
	// counts, if not nil, selects the records whose replicas the caller may be.
	counts func(record string) bool
}

// isOlderThan reports whether the caller already existed before a replica that could run from start on.
func (u unknownCaller) isOlderThan(start time.Time) bool {
	if u.isLocal {
		start = start.Add(-unannouncedStartTimeout)
	}
	return !u.runningSince.IsZero() && u.runningSince.Before(start)
}

// track notes a request, and returns for how much longer its caller may turn out to be a replica. The result is not
// positive if it cannot.
func (c *startingCallers) track(now time.Time, caller unknownCaller) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	var listedAt time.Time // of the newest replica that the caller may be
	for record, replicas := range c.awaited {
		if caller.counts != nil && !caller.counts(record) {
			continue
		}
		for _, r := range replicas {
			if r.listedAt.After(listedAt) && !caller.isOlderThan(r.earliestStart) {
				listedAt = r.listedAt
			}
		}
	}
	switch {
	case !listedAt.IsZero():
		firstSeenAt := c.recordRequest(now, caller.addr, listedAt)
		return max(listedAt.Add(addressReportTimeout).Sub(now), firstSeenAt.Add(lateStartTimeout).Sub(now))
	case caller.isLocal && !caller.isOlderThan(now):
		return c.recordRequest(now, caller.addr, c.newestAt).Add(unannouncedStartTimeout).Sub(now)
	}
	return 0
}

// findStartedAfter returns the record of a replica that the caller may be, and that could not run before t, or "". It
// returns the first such record by name.
func (c *startingCallers) findStartedAfter(t time.Time, caller unknownCaller) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, record := range slices.Sorted(maps.Keys(c.awaited)) {
		for _, r := range c.awaited[record] {
			start := cmp.Or(r.earliestStart, r.listedAt)
			if start.After(t) && !caller.isOlderThan(start) && caller.counts(record) {
				return record
			}
		}
	}
	return ""
}

// recordRequest notes a request from addr and returns the time of its first one, or zero if too many addresses are
// tracked. Requests before a replica was listed at listedAt do not count, because it may have taken the address over.
// c.mu must be held.
func (c *startingCallers) recordRequest(now time.Time, addr netip.Addr, listedAt time.Time) time.Time {
	isStale := func(_ netip.Addr, seen unknownAddress) bool { return now.Sub(seen.lastSeenAt) > unknownAddressTTL }
	if now.Sub(c.prunedAt) > unknownAddressTTL {
		maps.DeleteFunc(c.unknown, isStale)
		c.prunedAt = now
	}
	seen, isTracked := c.unknown[addr]
	if !isTracked && len(c.unknown) >= maxUnknownAddresses {
		return time.Time{}
	}
	if isStale(addr, seen) || seen.firstSeenAt.Before(listedAt) {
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

// trackAddress is startingCallers.track for any address. runningSince may be zero.
func (s *Set) trackAddress(addr netip.Addr, runningSince time.Time) (remainingWait time.Duration) {
	if !addr.IsValid() || access.IsLocalhost(addr) || len(s.ownersOf(addr)) > 0 {
		return 0
	}
	isLocal := slices.ContainsFunc(s.LocalNetworks, func(network netip.Prefix) bool {
		// The first address is the gateway, from which Docker relays the callers of published ports.
		return network.Contains(addr) && addr != network.Masked().Addr().Next()
	})
	return s.starting.track(time.Now(), unknownCaller{addr: addr, isLocal: isLocal, runningSince: runningSince})
}

// TrackCaller notes a request from addr, and reports whether the caller could be a replica or job run that has started
// before its address reached the function table.
func (s *Set) TrackCaller(addr netip.Addr) (mayBeStarting bool) {
	return s.trackAddress(addr, time.Time{}) > 0
}

// WaitForAddress waits until TrackCaller would return false, or ctx ends.
func (s *Set) WaitForAddress(ctx context.Context, addr netip.Addr) { s.waitFor(ctx, addr, time.Time{}) }

// TrackPublisher is like TrackCaller, but leaves out the replicas and job runs that are younger than the publisher's
// connection, or than the pod that has its address. connectedAt is zero if it is not known.
func (s *Set) TrackPublisher(addr netip.Addr, connectedAt time.Time) (mayBeStarting bool) {
	if access.IsLocalhost(addr) || len(s.ownersOf(addr)) > 0 {
		return false // without taking a lock
	}
	return s.trackAddress(addr, s.runningSince(addr, connectedAt)) > 0
}

// WaitForPublisher waits until TrackPublisher would return false, or ctx ends.
func (s *Set) WaitForPublisher(ctx context.Context, addr netip.Addr, connectedAt time.Time) {
	s.waitFor(ctx, addr, s.runningSince(addr, connectedAt))
}

// runningSince is startingCallers.runningSince, but also knows the pods of environments.
func (s *Set) runningSince(addr netip.Addr, connectedAt time.Time) time.Time {
	pod, isPod := s.environments.podAt(addr)
	listedAt := time.UnixMilli(pod.listedAtUnixMs)
	if isPod && pod.expiresUnixMs == 0 && (connectedAt.IsZero() || listedAt.Before(connectedAt)) {
		connectedAt = listedAt
	}
	return s.starting.runningSince(addr, connectedAt)
}

func (s *Set) waitFor(ctx context.Context, addr netip.Addr, runningSince time.Time) {
	s.starting.waitWhile(ctx, func() time.Duration { return s.trackAddress(addr, runningSince) })
}

// waitWhile waits until remainingWait is not positive, or ctx ends. It asks again after each record.
func (c *startingCallers) waitWhile(ctx context.Context, remainingWait func() time.Duration) {
	for ctx.Err() == nil {
		changed := c.changeSignal()
		remaining := remainingWait()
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

// AwaitsNewAddress reports whether a pod, replica or job run has just been listed without its address, so that a caller
// who connects now may have to wait.
func (s *Set) AwaitsNewAddress() bool {
	return s.starting.awaitsNew() || s.environments.newPods.awaitsNew()
}

func (c *startingCallers) awaitsNew() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.awaited) > 0 && time.Since(c.newestAt) < addressReportTimeout
}
