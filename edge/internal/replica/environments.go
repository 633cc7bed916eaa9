package replica

import (
	"bytes"
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/util/boundedmap"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// environmentIndex says which environment an address belongs to. Writers hold Set.mu; readers take no lock.
type environmentIndex struct {
	rules   atomic.Pointer[environment.Rules] // nil before the first record
	pods    sync.Map                          // netip.Addr → environmentPod
	records map[string]*wire.FunctionRecord   // by name
	// privateCount and publicCount count the entries of pods by the result of isPrivateAddress.
	privateCount, publicCount atomic.Int64
	// newPods tracks the pods that await their address, by the name of their environment's record.
	newPods startingCallers
	// unassigned is nil until a scaler has published it, which that of b51776335 does not.
	unassigned atomic.Pointer[wire.UnassignedAddresses]

	callersMu sync.Mutex
	// firstCalls has the time of the first request from each unassigned caller whose address could be a pod's.
	firstCalls boundedmap.Map[netip.Addr, time.Time]
}

// rememberedCallerCount is how many unassigned callers are remembered at least.
const rememberedCallerCount = 8192

type environmentPod struct {
	namespace      string
	listedAtUnixMs int64
	expiresUnixMs  int64 // the end of its grace period, or 0
}

// sharedAddressSpace is the range of RFC 6598, which clusters use for pods too.
var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10")

func isPrivateAddress(addr netip.Addr) bool {
	return addr.IsPrivate() || sharedAddressSpace.Contains(addr)
}

func (e *environmentIndex) count(addr netip.Addr, delta int64) {
	if isPrivateAddress(addr) {
		e.privateCount.Add(delta)
	} else {
		e.publicCount.Add(delta)
	}
}

// couldBePod reports whether addr is of the same kind as the addresses of pods. It keeps a pod that is stuck before its
// start from delaying visitors from the internet.
func (e *environmentIndex) couldBePod(addr netip.Addr) bool {
	return isPrivateAddress(addr) || e.publicCount.Load() > 0 || e.privateCount.Load() == 0
}

func (e *environmentIndex) podAt(addr netip.Addr) (pod environmentPod, ok bool) {
	value, _ := e.pods.Load(addr)
	pod, ok = value.(environmentPod)
	return pod, ok
}

// apply stores the record of an environment. The records of two environments may arrive in either order when an address
// passes from one to the other.
func (e *environmentIndex) apply(now time.Time, rec *wire.FunctionRecord) {
	old, current := e.records[rec.GetName()], indexAddresses(rec.GetNamespacePods())
	for addr, expiresUnixMs := range current {
		pod, isListed := e.podAt(addr)
		switch {
		case !isListed:
			e.count(addr, 1)
		case pod.namespace == rec.GetNamespace() && pod.expiresUnixMs == expiresUnixMs:
			continue
		case pod.namespace != rec.GetNamespace() && expiresUnixMs != 0:
			continue // a stopping pod takes no address from another
		}
		e.pods.Store(addr, environmentPod{rec.GetNamespace(), now.UnixMilli(), expiresUnixMs})
	}
	for addr := range indexAddresses(old.GetNamespacePods()) {
		_, isCurrent := current[addr]
		if pod, _ := e.podAt(addr); !isCurrent && pod.namespace == old.GetNamespace() {
			e.pods.Delete(addr)
			e.count(addr, -1)
			e.newPods.forget(addr)
		}
	}
	e.records[rec.GetName()] = rec
	if rec.GetDeleted() {
		delete(e.records, rec.GetName())
	}
	starts := map[string]time.Time{}
	for _, pod := range rec.GetReplicas() {
		starts[pod.GetName()] = earliestStart(now, pod)
	}
	e.newPods.update(now, rec.GetName(), starts)
}

// NamespaceRules returns the rules for short names. The caller must not modify them.
func (s *Set) NamespaceRules() *environment.Rules {
	if rules := s.environments.rules.Load(); rules != nil {
		return rules
	}
	return &noRules
}

var noRules environment.Rules

// NamespaceOf returns the namespace of the pod, replica or job run at addr, or "" for an unassigned caller. Addresses
// change owners, so the result must not be kept for a connection.
func (s *Set) NamespaceOf(addr netip.Addr) string {
	pod, isListed := s.environments.podAt(addr)
	if isListed && (pod.expiresUnixMs == 0 || time.Now().UnixMilli() < pod.expiresUnixMs) {
		return pod.namespace
	}
	if owners := s.ownersOf(addr); len(owners) > 0 {
		return owners[0].namespace
	}
	return ""
}

// A NewPodQuery asks whether an unknown caller could be a pod that has started before its address reached the table.
type NewPodQuery struct {
	Addr netip.Addr
	// ConnectedAt is when the caller opened its connection, or zero. A pod that is younger cannot be the caller.
	ConnectedAt time.Time
	// DiffersIn reports whether the request would mean something else in an environment. Only its pods count.
	DiffersIn func(namespace string) bool
}

// AwaitsPods reports whether a pod of any environment awaits its address. It takes no lock.
func (s *Set) AwaitsPods() bool { return s.environments.newPods.isAwaiting.Load() }

// mayBeUnknownPod reports whether addr is neither known to be a pod's, nor known not to be one.
func (s *Set) mayBeUnknownPod(addr netip.Addr) bool {
	return addr.IsValid() && !access.IsLocalhost(addr) && s.environments.couldBePod(addr) && s.NamespaceOf(addr) == "" &&
		!listsAddress(s.environments.unassigned.Load().GetKnown(), addr)
}

// IsUnassignedPod reports whether addr is known to be that of a pod of no environment, outside SlimFaas's own
// namespace. Pods are known only while another namespace is the default one.
func (s *Set) IsUnassignedPod(addr netip.Addr) bool {
	return listsAddress(s.environments.unassigned.Load().GetPods(), addr) && s.NamespaceOf(addr) == ""
}

func listsAddress(sorted [][]byte, addr netip.Addr) bool {
	if len(sorted) == 0 {
		return false
	}
	_, found := slices.BinarySearchFunc(sorted, addr.AsSlice(), bytes.Compare)
	return found
}

func (q NewPodQuery) caller() unknownCaller {
	return unknownCaller{
		addr:         q.Addr,
		runningSince: q.ConnectedAt,
		counts:       func(record string) bool { return q.DiffersIn(strings.TrimPrefix(record, environment.RecordPrefix)) },
	}
}

// trackNewPod notes a request, and returns for how much longer its caller may turn out to be a pod.
func (s *Set) trackNewPod(q NewPodQuery) time.Duration {
	if !s.mayBeUnknownPod(q.Addr) {
		return 0
	}
	caller := q.caller()
	// Unless the list covers all pods, an unseen one may have called.
	if unassigned := s.environments.unassigned.Load(); unassigned.GetCoversAllPods() {
		caller.runningSince = s.environments.callerSince(q, unassigned)
	}
	return s.environments.newPods.track(time.Now(), caller)
}

// TrackNewPod notes a request, and answers the query.
func (s *Set) TrackNewPod(q NewPodQuery) (mayBePod bool) { return s.trackNewPod(q) > 0 }

// WaitForNewPod waits until TrackNewPod would return false, or ctx ends.
func (s *Set) WaitForNewPod(ctx context.Context, q NewPodQuery) {
	s.environments.newPods.waitWhile(ctx, func() time.Duration { return s.trackNewPod(q) })
}

// NoteCaller remembers when an unassigned caller's address made its first request.
func (s *Set) NoteCaller(addr netip.Addr) {
	e := &s.environments
	if !e.couldBePod(addr) || s.NamespaceOf(addr) != "" {
		return
	}
	e.callersMu.Lock()
	defer e.callersMu.Unlock()
	if firstCall, isOld, ok := e.firstCalls.Get(addr); !ok || isOld {
		e.firstCalls.Size = rememberedCallerCount
		e.firstCalls.Set(addr, cmp.Or(firstCall, time.Now()))
	}
}

// callerSince returns when a caller connected, or when its address first called if that was earlier. Earlier calls do
// not count if a pod has released the address.
func (e *environmentIndex) callerSince(q NewPodQuery, unassigned *wire.UnassignedAddresses) time.Time {
	e.callersMu.Lock()
	firstCall, _, hasCalled := e.firstCalls.Get(q.Addr)
	e.callersMu.Unlock()
	isEarlier := hasCalled && (q.ConnectedAt.IsZero() || firstCall.Before(q.ConnectedAt))
	if isEarlier && !listsAddress(unassigned.GetReleased(), q.Addr) {
		return firstCall
	}
	return q.ConnectedAt
}

// FindLatePod returns the namespace of a pod that the caller may still be after WaitForNewPod, or "".
func (s *Set) FindLatePod(q NewPodQuery) (namespace string) {
	unassigned := s.environments.unassigned.Load()
	if unassigned == nil || !s.mayBeUnknownPod(q.Addr) {
		return ""
	}
	caller := q.caller()
	caller.runningSince = s.environments.callerSince(q, unassigned)
	record := s.environments.newPods.findStartedAfter(time.Now().Add(-environment.NewPodTimeout), caller)
	return strings.TrimPrefix(record, environment.RecordPrefix)
}
