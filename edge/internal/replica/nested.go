package replica

import (
	"context"
	"iter"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (r *Replica) nestedCalls() wire.NestedCalls { return wire.NestedCalls(r.state.nestedCalls.Load()) }

func (r *Replica) takesNested() bool {
	return r.nestedCalls() != wire.NestedCalls_NESTED_CALLS_UNSPECIFIED
}

func (r *Replica) takesNestedFrom(origin *Function) bool {
	return r.nestedCalls() == wire.NestedCalls_NESTED_CALLS_FROM_ALL || (r.takesNested() && origin.TakesNested())
}

// TakesNested reports whether new calls to the function are held back, except for nested calls: those of functions,
// which its requests or events in progress may be waiting for.
func (f *Function) TakesNested() bool {
	return slices.ContainsFunc(f.Replicas(), (*Replica).takesNested) || f.IsRestartingSubscriber() || f.RefusesCalls()
}

// TryLeaseNested leases a replica that takes nested calls from origin. It returns false if origin is nil, or no such
// replica is available now.
func (f *Function) TryLeaseNested(origin *Function) (*Lease, bool) {
	if origin == nil {
		return nil, false
	}
	if f.RefusesCalls() {
		return f.admitDuringStop(origin)
	}
	if origin == f && f.IsRestartingSubscriber() {
		for _, r := range f.EventTargets() {
			if lease, ok := f.admitHandlerCall(r); ok {
				return lease, true
			}
		}
	}
	return f.admitNested(origin)
}

// admitNested leases a replica to which the scaler admits the nested calls of origin.
func (f *Function) admitNested(origin *Function) (*Lease, bool) {
	replicas := f.Replicas()
	offset := int(f.roundRobinCounter.Add(1))
	for i := range replicas {
		if r := replicas[(offset+i)%len(replicas)]; r.takesNestedFrom(origin) {
			if lease, ok := f.admit(r, loadreport.Sync, leaseNested); ok {
				return lease, true
			}
		}
	}
	return nil, false
}

// FindOrigin returns the function whose replica calls f from addr, or nil. Local processes share their address with
// every other program, so they are found by their connection. The result must not be used to grant access.
func (f *Function) FindOrigin(ctx context.Context, addr netip.Addr, conn sockowner.Conn) (origin *Function) {
	ip := addr.Unmap().String()
	isCaller := func(r *wire.Replica) bool {
		hasIP := func(own *wire.OwnAddress) bool { return own.GetIp() == ip }
		return r.GetHost() == ip || slices.ContainsFunc(r.GetIdentity().GetAddresses(), hasIP)
	}
	if addr.IsLoopback() {
		group, _ := f.set.replicaProcesses.Find(ctx, conn) // after an error, the origin is unknown
		isCaller = func(r *wire.Replica) bool { return group != 0 && processGroup(r) == group }
	}
	for candidate, r := range f.set.possibleOrigins() {
		if origin != f && isCaller(r) {
			origin = candidate
		}
	}
	return origin
}

// possibleOrigins yields the replicas that may make nested calls, with their functions.
func (s *Set) possibleOrigins() iter.Seq2[*Function, *wire.Replica] {
	return func(yield func(*Function, *wire.Replica) bool) {
		for _, value := range s.functions.Range {
			f := value.(*Function)
			for _, r := range f.Record().GetReplicas() {
				hasEnded := r.GetState() == wire.ReplicaState_REPLICA_STATE_GONE &&
					r.GetNestedCalls() == wire.NestedCalls_NESTED_CALLS_UNSPECIFIED
				if !hasEnded && !yield(f, r) {
					return
				}
			}
		}
	}
}

// listProcessGroups returns the process groups of the possibleOrigins.
func (s *Set) listProcessGroups(context.Context) (groups []int, _ error) {
	for _, r := range s.possibleOrigins() {
		if group := processGroup(r); group > 0 {
			groups = append(groups, group)
		}
	}
	return groups, nil
}

// processGroup returns the process group of a replica that the local supervisor runs, or 0. Such a replica leads its
// group, and its instance is a number, a hyphen and its PID.
func processGroup(r *wire.Replica) int {
	if host, err := netip.ParseAddr(r.GetHost()); err != nil || !host.IsLoopback() {
		return 0
	}
	_, text, _ := strings.Cut(r.GetInstance(), "-")
	pid, _ := strconv.Atoi(text)
	return pid
}
