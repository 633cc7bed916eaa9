package kube

import (
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

// addressClaims decides which pod owns an IP address. The status of a pod on a lost or rebooted node keeps an address
// that may have been reassigned, so the pod that reported it last is the owner, whether or not it is a function's.
// The zero value is ready to use, and it is safe for concurrent use.
type addressClaims struct {
	mu   sync.Mutex
	pods map[objectName]*corev1.Pod
	byIP map[string][]addressClaim // oldest first
	// scheduledAt has the result of schedulingTime when each pod that awaits its address was first seen so.
	scheduledAt map[objectName]time.Time
}

// timelyWatchDelay is the longest delay with which a watch counts as up to date.
const timelyWatchDelay = time.Second

type addressClaim struct {
	pod        objectName
	reportedAt time.Time
	isLost     bool
}

// update records a pod's new state, which is nil after its deletion. It returns the other pods that claim an address
// which this one has taken or released.
func (c *addressClaims) update(now time.Time, name objectName, pod *corev1.Pod) (rivals []*corev1.Pod) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pods == nil {
		c.pods = map[objectName]*corev1.Pod{}
		c.byIP = map[string][]addressClaim{}
		c.scheduledAt = map[objectName]time.Time{}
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
func (c *addressClaims) store(ip string, claims []addressClaim) {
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

// isLost reports whether another pod has taken an address of this one. c may be nil.
func (c *addressClaims) isLost(pod *corev1.Pod, ip string) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.byIP[ip], func(claim addressClaim) bool {
		return claim.isLost && claim.pod == objectName{pod.Namespace, pod.Name}
	})
}

// identityOf returns the identity of a replica's pod, or of all pods of a job run. c may be nil.
func (c *addressClaims) identityOf(pods ...*corev1.Pod) *orchestrator.Identity {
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
	return pod != nil && pod.Status.PodIP == "" && isScheduled(pod) && !pod.Spec.HostNetwork && !hasExited(pod)
}

// pendingSince returns when a pod that awaits its address got its node. c may be nil.
func (c *addressClaims) pendingSince(pod *corev1.Pod) time.Time {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		if at, ok := c.scheduledAt[objectName{pod.Namespace, pod.Name}]; ok {
			return at
		}
	}
	return schedulingTime(pod, time.Now()) // the watch of jobs has seen the pod first
}

// schedulingTime returns when a scheduled pod, which was first seen so at seenAt, got its node. Kubernetes gives only
// the second. A timely watch tells the moment within it, and otherwise its beginning counts.
func schedulingTime(pod *corev1.Pod, seenAt time.Time) time.Time {
	earliest := podCondition(pod, corev1.PodScheduled).LastTransitionTime.Time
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
	if pod == nil || pod.Status.PodIP == "" || pod.Spec.HostNetwork || hasExited(pod) {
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

// hasExited reports whether all containers of a pod, including sidecars, have exited and will not be restarted.
func hasExited(pod *corev1.Pod) bool {
	if pod.Status.Phase == corev1.PodFailed || pod.Status.Phase == corev1.PodSucceeded {
		return true
	}
	mayRun := func(status corev1.ContainerStatus) bool { return status.State.Terminated == nil }
	return pod.DeletionTimestamp != nil && len(pod.Status.ContainerStatuses) > 0 &&
		!slices.ContainsFunc(pod.Status.ContainerStatuses, mayRun) &&
		!slices.ContainsFunc(pod.Status.InitContainerStatuses, mayRun)
}

// updateClaims records the addresses of a pod, which is nil after its deletion. It publishes the job runs that this
// affects, and returns the workloads. The caller holds mu.
func (s *watchSession) updateClaims(name objectName, pod *corev1.Pod) (changed []workloadRef) {
	for _, rival := range s.sessionCache.claims.update(time.Now(), name, pod) {
		changed = appendMissing(changed, s.sessionCache.updateNamespacePod(objectName{rival.Namespace, rival.Name}, rival))
		if owner, ok := podOwner(rival); ok {
			changed = append(changed, owner)
		} else if controller := metav1.GetControllerOfNoCopy(rival); controller != nil && controller.Kind == kindJob {
			s.republishRuns(controller.Name)
		}
	}
	return appendMissing(changed, s.sessionCache.updateNamespacePod(name, pod))
}

// republishRuns publishes the named runs again, or all runs if none is named.
func (d *Driver) republishRuns(names ...string) {
	d.runMu.Lock()
	defer d.runMu.Unlock()
	if d.activeJobWatch == nil {
		return
	}
	for name := range d.activeJobWatch.pods {
		if d.activeJobWatch.hasRun(name) && (len(names) == 0 || slices.Contains(names, name)) {
			d.activeJobWatch.publishRun(name)
		}
	}
}

// podsOfRun returns a run's pods, sorted by name. A stopping pod and its replacement may run at the same time. The
// caller holds runMu.
func (s *jobWatchSession) podsOfRun(namespace, name string) (pods []*corev1.Pod) {
	for _, podName := range slices.Sorted(maps.Keys(s.pods[name])) {
		if pod := s.pods[name][podName]; pod.Namespace == namespace {
			pods = append(pods, pod)
		}
	}
	return pods
}
