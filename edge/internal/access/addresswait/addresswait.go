// Package addresswait holds callers that may be a replica or job run whose address the edge does not know yet.
//
// Such an address may reach the function table a second after its process has started, or several seconds on a busy
// Kubernetes node. Waiting grants nothing: access is decided afterwards, by what the table says then.
//
// A caller is held for at most 5 s. A publisher is not held for a replica that is younger than its connection, which
// therefore cannot have opened it. Nor is it held if the edge already knows its address, such as that of an older pod
// in a namespace that a TCP port admits, or the gateway in EDGE_OPERATOR_CIDRS.
//
// # New pods
//
// Until Kubernetes reports a pod's address, an edge cannot tell that pod from an unassigned caller. So an unknown
// caller is held too if a short name in its request would mean something else to that pod, and gets 503 if the address
// is still missing afterwards. These requests are served all the same:
//
//   - At once, one that has a full name or a host name, or that comes through a trusted proxy, on a connection that is
//     older than the pod, or from a public address while all pods have private ones.
//   - One from a running pod in a watched namespace, or from the node of one. It is held for up to 3 s if the late pod
//     has just been scheduled.
//   - One from an address that called this edge before the pod was scheduled, unless that was the address of a pod
//     which has ended. It is held in the same way, or for up to 5 s if not all namespaces are watched. An edge forgets
//     these callers when it restarts.
//   - After up to 5 s, one that has X-Forwarded-For.
package addresswait

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

const (
	waitTimeout = 5 * time.Second
	maxWaiters  = 100
	// maxNewPodWaiters is higher, because unassigned callers are held too, and most are refused if they cannot be.
	maxNewPodWaiters = 10_000
)

// A Waiter holds a limited number of callers. The zero value is ready to use.
type Waiter struct {
	waiters, newPodWaiters atomic.Int32
}

// Wait blocks until the caller's address is known, no address is expected any more, or the timeout expires. It reports
// whether it has waited.
func (w *Waiter) Wait(ctx context.Context, functions *replica.Set, caller *access.Principal) bool {
	if !caller.MayGainPermissions() || !functions.TrackCaller(caller.Addr) {
		return false
	}
	return w.hold(ctx, caller.Addr, functions.WaitForAddress)
}

// WaitForPublisher is like Wait, for a publisher whose connection was opened at connectedAt. It does not wait for a
// replica or job run that is younger than the publisher.
func (w *Waiter) WaitForPublisher(
	ctx context.Context, functions *replica.Set, caller *access.Principal, connectedAt time.Time,
) bool {
	if !caller.MayGainPermissions() || !functions.TrackPublisher(caller.Addr, connectedAt) {
		return false
	}
	return w.hold(ctx, caller.Addr, func(ctx context.Context, addr netip.Addr) {
		functions.WaitForPublisher(ctx, addr, connectedAt)
	})
}

// WaitForPod is like Wait, for a caller that may be any new pod of a function's namespace.
func (w *Waiter) WaitForPod(ctx context.Context, f *replica.Function, caller *access.Principal) bool {
	return f.MayBeStartingPod(caller.Addr) && w.hold(ctx, caller.Addr, f.WaitForPodAddress)
}

// WaitForNewPod is like Wait, for a caller that may be a new pod of any environment.
func (w *Waiter) WaitForNewPod(
	ctx context.Context, functions *replica.Set, query replica.NewPodQuery,
) (hasWaited, hasTimedOut bool) {
	defer w.newPodWaiters.Add(-1)
	if w.newPodWaiters.Add(1) > maxNewPodWaiters || !functions.TrackNewPod(query) {
		return false, false
	}
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	functions.WaitForNewPod(ctx, query)
	return true, ctx.Err() != nil
}

func (w *Waiter) hold(ctx context.Context, addr netip.Addr, wait func(context.Context, netip.Addr)) bool {
	defer w.waiters.Add(-1)
	if w.waiters.Add(1) > maxWaiters {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	wait(ctx, addr)
	return true
}
