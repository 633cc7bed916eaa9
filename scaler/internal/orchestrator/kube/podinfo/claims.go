package podinfo

import (
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

// AddressClaims decides which pod owns an IP address. The status of a pod on a lost or rebooted node keeps an address
// that may have been reassigned, so the pod that reported it last is the owner, whether or not it is a function's.
// The zero value is ready to use, and it is safe for concurrent use.
type AddressClaims struct {
	mu   sync.Mutex
	pods map[types.NamespacedName]*corev1.Pod
	byIP map[string][]addressClaim // oldest first
	// scheduledAt has the result of schedulingTime when each pod that awaits its address was first seen so.
	scheduledAt map[types.NamespacedName]time.Time
}

// timelyWatchDelay is the longest delay with which a watch counts as up to date.
const timelyWatchDelay = time.Second

type addressClaim struct {
	pod        types.NamespacedName
	reportedAt time.Time
	isLost     bool
}

// Update records a pod's new state, which is nil after its deletion. It returns the other pods that claim an address
// which this one has taken or released.
func (c *AddressClaims) Update(now time.Time, name types.NamespacedName, pod *corev1.Pod) (rivals []*corev1.Pod) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pods == nil {
		c.pods = map[types.NamespacedName]*corev1.Pod{}
		c.byIP = map[string][]addressClaim{}
		c.scheduledAt = map[types.NamespacedName]time.Time{}
	}
	old := c.pods[name]
	if !awaitsAddress(pod) {
		delete(c.scheduledAt, name)
	} else if !awaitsAddress(old) || old.UID != pod.UID {
		c.scheduledAt[name] = schedulingTime(pod, now)
	}
	c.pods[name] = pod
	if pod == nil {
		delete(c.pods, name)
	} else if old == nil {
		now = pod.CreationTimestamp.Time // a listing does not show when the address was reported
	}
	oldIPs := reportedIPs(old)
	newIPs := reportedIPs(pod)
	if slices.Equal(oldIPs, newIPs) {
		return nil
	}
	for _, ip := range slices.Concat(oldIPs, newIPs) {
		claims := slices.DeleteFunc(c.byIP[ip], func(claim addressClaim) bool { return claim.pod == name })
		for _, claim := range claims {
			rivals = append(rivals, c.pods[claim.pod])
		}
		if slices.Contains(newIPs, ip) {
			claims = append(claims, addressClaim{pod: name, reportedAt: now})
		}
		c.store(ip, claims)
	}
	return rivals
}

// store sets the claims to an address, and marks all but the latest as lost. The caller holds mu.
func (c *AddressClaims) store(ip string, claims []addressClaim) {
	if len(claims) == 0 {
		delete(c.byIP, ip)
		return
	}
	slices.SortStableFunc(claims, func(a, b addressClaim) int { return a.reportedAt.Compare(b.reportedAt) })
	for i := range len(claims) - 1 {
		claims[i].isLost = true
	}
	// Reports can arrive out of order, so a pod gets its address back when its rival has gone, unless it is stopping.
	if latest := &claims[len(claims)-1]; c.pods[latest.pod].DeletionTimestamp == nil {
		latest.isLost = false
	}
	c.byIP[ip] = claims
}

// NodeIPs returns the addresses of the nodes that run a pod, once for each pod.
func (c *AddressClaims) NodeIPs() (ips []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, pod := range c.pods {
		if HasExited(pod) {
			continue // its node may be gone, and a pod may have that address
		}
		for _, host := range pod.Status.HostIPs {
			ips = append(ips, host.IP)
		}
	}
	return ips
}

// IsClaimed reports whether a pod that has not exited reports an address.
func (c *AddressClaims) IsClaimed(ip string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.byIP[ip]) > 0
}

// isLost reports whether another pod has taken an address of this one. c may be nil.
func (c *AddressClaims) isLost(pod *corev1.Pod, ip string) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.byIP[ip], func(claim addressClaim) bool {
		return claim.isLost && claim.pod == nameOf(pod)
	})
}

// IdentityOf returns the identity of a replica's pod, or of all pods of a job run. c may be nil.
func (c *AddressClaims) IdentityOf(pods ...*corev1.Pod) *orchestrator.Identity {
	identity := &orchestrator.Identity{}
	for _, pod := range pods {
		if awaitsAddress(pod) {
			if since := c.pendingSince(pod); !identity.IsPending || since.Before(identity.PendingSince) {
				identity.PendingSince = since
			}
			identity.IsPending = true
		}
		var expiresAt time.Time
		if pod.DeletionTimestamp != nil {
			expiresAt = pod.DeletionTimestamp.Add(time.Second) // it is rounded down to the second
		}
		for _, ip := range reportedIPs(pod) {
			if !c.isLost(pod, ip) {
				identity.Addresses = append(identity.Addresses, orchestrator.OwnAddress{IP: ip, ExpiresAt: expiresAt})
			}
		}
	}
	return identity
}

// awaitsAddress reports whether a pod may be using an address that it does not show. The kubelet reports the address
// only after it has started a container. pod may be nil.
func awaitsAddress(pod *corev1.Pod) bool {
	return pod != nil && pod.Status.PodIP == "" && IsScheduled(pod) && !pod.Spec.HostNetwork && !HasExited(pod)
}

// pendingSince returns when a pod that awaits its address got its node. c may be nil.
func (c *AddressClaims) pendingSince(pod *corev1.Pod) time.Time {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		if at, ok := c.scheduledAt[nameOf(pod)]; ok {
			return at
		}
	}
	return schedulingTime(pod, time.Now()) // the watch of jobs has seen the pod first
}

// schedulingTime returns when a scheduled pod, which was first seen so at seenAt, got its node. Kubernetes gives only
// the second. A timely watch tells the moment within it, and otherwise its beginning counts.
func schedulingTime(pod *corev1.Pod, seenAt time.Time) time.Time {
	earliest := Condition(pod, corev1.PodScheduled).LastTransitionTime.Time
	latest := earliest.Add(time.Second)
	switch {
	case seenAt.Before(latest):
		return seenAt
	case seenAt.Before(latest.Add(timelyWatchDelay)):
		return latest
	}
	return earliest
}

// reportedIPs returns the addresses of a pod that has its own network and has not exited. pod may be nil.
func reportedIPs(pod *corev1.Pod) []string {
	if pod == nil || HasExited(pod) {
		return nil
	}
	return StatusIPs(pod)
}

// StatusIPs returns the addresses in the status of a pod that has its own network. They stay there after its exit.
func StatusIPs(pod *corev1.Pod) []string {
	if pod.Status.PodIP == "" || pod.Spec.HostNetwork {
		return nil
	}
	ips := []string{pod.Status.PodIP}
	for _, other := range pod.Status.PodIPs {
		if other.IP != pod.Status.PodIP {
			ips = append(ips, other.IP)
		}
	}
	return ips
}

// GarbageCollectionTimeout is how long Kubernetes may take to delete the pods of a deleted workload. A pod that it
// leaves alone has been orphaned, and is no longer a replica.
const GarbageCollectionTimeout = 10 * time.Second

// IdentityWithoutOwner is IdentityOf for pods whose owner has been deleted. The addresses of those that are not
// stopping by orphanedAt expire then.
func (c *AddressClaims) IdentityWithoutOwner(orphanedAt time.Time, pods ...*corev1.Pod) *orchestrator.Identity {
	identity := &orchestrator.Identity{}
	for _, pod := range pods {
		for _, address := range c.IdentityOf(pod).Addresses {
			if !wasDeletedBefore(pod, orphanedAt) {
				address.ExpiresAt = orphanedAt
			}
			identity.Addresses = append(identity.Addresses, address)
		}
	}
	return identity
}

// wasDeletedBefore reports whether a pod's grace period began before t.
func wasDeletedBefore(pod *corev1.Pod, t time.Time) bool {
	if seconds := pod.DeletionGracePeriodSeconds; seconds != nil {
		t = t.Add(time.Duration(*seconds) * time.Second)
	}
	return pod.DeletionTimestamp != nil && pod.DeletionTimestamp.Time.Before(t)
}

func nameOf(pod *corev1.Pod) types.NamespacedName {
	return types.NamespacedName{
		Namespace: pod.Namespace,
		Name:      pod.Name,
	}
}
