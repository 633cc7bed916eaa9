package kube

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/function"
)

// podOwner returns the StatefulSet or Deployment that a pod belongs to. A ReplicaSet is named exactly
// <deployment>-<hash>, so the Deployment is found without watching ReplicaSets.
func podOwner(pod *corev1.Pod) (workloadRef, bool) {
	controller := metav1.GetControllerOfNoCopy(pod)
	if controller == nil {
		return workloadRef{}, false
	}
	switch controller.Kind {
	case kindStatefulSet:
		return workloadRef{pod.Namespace, kindStatefulSet, controller.Name}, true
	case "ReplicaSet":
		hash := pod.Labels[podinfo.TemplateHashLabel]
		if name, found := strings.CutSuffix(controller.Name, "-"+hash); found && hash != "" {
			return workloadRef{pod.Namespace, kindDeployment, name}, true
		}
	}
	return workloadRef{}, false
}

// replicaFromPod converts a pod to a Replica. target is the container (the serving container) and port that
// receive the function's calls. wasReady means that the pod has been seen ready since that container last
// started.
func replicaFromPod(pod *corev1.Pod, target callTarget, wasReady bool) orchestrator.Replica {
	status := podinfo.ContainerStatus(pod, target.container)
	r := orchestrator.Replica{
		Name:             pod.Name,
		Instance:         instanceID(pod, status),
		Host:             podinfo.Address(pod),
		HasSharedAddress: pod.Spec.HostNetwork,
		Ports:            podPorts(pod, target.port),
		PortReason:       target.portSource,
		WasReady:         wasReady || wasReadySinceStart(pod, status),
		HasEnded:         pod.Status.Phase == corev1.PodFailed || pod.Status.Phase == corev1.PodSucceeded,
		ExitDeadline:     podExitDeadline(pod),
	}
	if status != nil && status.State.Running != nil {
		r.StartedAt = status.State.Running.StartedAt.Time
	}
	switch {
	case target.container == nil:
		r.ReadinessProbe = &function.Health{}
	case hasOtherReadinessConditions(pod, target.container):
	default:
		r.ReadinessProbe, r.StartupProbe = edgeProbes(target.container, status, target.port)
	}
	r.Phase, r.Detail, r.Unschedulable = podPhase(pod, status, r.WasReady)
	r.FailsToStart = r.Phase == orchestrator.Pending && podinfo.StuckReason(pod) != ""
	setCause(&r, pod, target.container, status)
	if r.Phase == orchestrator.Ready {
		r.WasReady = true
	}
	return r
}

// instanceID returns an ID that changes when a pod is recreated under the same name, or its container
// restarts.
func instanceID(pod *corev1.Pod, status *corev1.ContainerStatus) string {
	restarts := int32(0)
	if status != nil {
		restarts = status.RestartCount
	}
	return string(pod.UID) + "/" + strconv.Itoa(int(restarts))
}

// hasOtherReadinessConditions reports whether a pod's readiness depends on more than its serving container:
// on a readiness gate, or on a probe of another container such as a database proxy.
func hasOtherReadinessConditions(pod *corev1.Pod, servingContainer *corev1.Container) bool {
	isOtherProbedContainer := func(c corev1.Container) bool {
		return (c.ReadinessProbe != nil || c.StartupProbe != nil) && c.Name != servingContainer.Name
	}
	return len(pod.Spec.ReadinessGates) > 0 || slices.ContainsFunc(pod.Spec.Containers, isOtherProbedContainer) ||
		// among init containers, only sidecars can have probes
		slices.ContainsFunc(pod.Spec.InitContainers, isOtherProbedContainer)
}

// edgeProbes returns the probes with which an edge can detect a container's readiness before the kubelet reports it.
// Like the kubelet, the edge runs startup until it has succeeded, and then readiness. Both are nil if only the kubelet
// can decide.
//
// initialDelaySeconds is ignored, because most charts set it without need. A function that depends on it sets
// SlimFaas/ProbeEarly: "false".
func edgeProbes(
	c *corev1.Container, status *corev1.ContainerStatus, port uint32,
) (readiness, startup *function.Health) {
	startupProbe := c.StartupProbe
	switch started := status != nil && status.Started != nil && *status.Started; {
	case started:
		startupProbe = nil // it has already succeeded for the kubelet
	case c.Lifecycle != nil && c.Lifecycle.PostStart != nil:
		return nil, nil // the container accepts connections before its hook is done, but is not ready
	}
	readiness = toEdgeProbe(c, c.ReadinessProbe, port)
	if startupProbe == nil || readiness == nil {
		return readiness, nil
	}
	startup = toEdgeProbe(c, startupProbe, port)
	switch {
	case startup == nil || c.ReadinessProbe == nil:
		return startup, nil
	case reflect.DeepEqual(readiness, startup):
		return readiness, nil
	}
	return readiness, startup
}

// toEdgeProbe converts a Kubernetes probe to one that an edge can run, or returns nil if it cannot. The
// probe must use port, which receives the calls. A nil probe becomes a TCP connect.
func toEdgeProbe(c *corev1.Container, probe *corev1.Probe, port uint32) *function.Health {
	if probe == nil {
		return &function.Health{}
	}
	httpGet, tcp := probe.HTTPGet, probe.TCPSocket
	switch {
	case probe.SuccessThreshold > 1:
		return nil // leave counting successes to the kubelet
	case httpGet != nil && portNumber(c, httpGet.Port) == port && port != 0 && httpGet.Host == "" &&
		(httpGet.Scheme == "" || httpGet.Scheme == corev1.URISchemeHTTP):
		check := &function.Health{Path: "/" + strings.TrimPrefix(httpGet.Path, "/")}
		for _, h := range httpGet.HTTPHeaders {
			if check.Headers == nil {
				check.Headers = map[string]string{}
			}
			if earlierValue, repeated := check.Headers[h.Name]; !repeated {
				check.Headers[h.Name] = h.Value
			} else if !strings.EqualFold(h.Name, "Host") {
				check.Headers[h.Name] = earlierValue + ", " + h.Value
			}
		}
		return check
	case tcp != nil && portNumber(c, tcp.Port) == port && tcp.Host == "":
		return &function.Health{}
	}
	return nil
}

// portNumber resolves a numeric or named port of a container. It returns 0 if there is no such port.
func portNumber(c *corev1.Container, port intstr.IntOrString) uint32 {
	if port.Type == intstr.Int {
		return uint32(max(port.IntVal, 0))
	}
	for _, p := range c.Ports {
		if p.Name == port.StrVal {
			return uint32(max(p.ContainerPort, 0))
		}
	}
	n, _ := strconv.ParseUint(port.StrVal, 10, 16)
	return uint32(n)
}

// wasReadySinceStart reports whether an unready pod was ready earlier, judging by its Ready condition having
// turned false after its container started. A newly started scaler needs this, because it has not seen the
// pod's history.
func wasReadySinceStart(pod *corev1.Pod, status *corev1.ContainerStatus) bool {
	ready := podinfo.Condition(pod, corev1.PodReady)
	return ready != nil && ready.Status == corev1.ConditionFalse && status != nil && status.State.Running != nil &&
		ready.LastTransitionTime.After(status.State.Running.StartedAt.Time)
}

// podPhase returns a pod's phase, the reason why it is not ready, and whether the scheduler has no capacity
// for it.
func podPhase(
	pod *corev1.Pod, status *corev1.ContainerStatus, wasReady bool,
) (phase orchestrator.Phase, detail string, unschedulable bool) {
	switch {
	case pod.DeletionTimestamp != nil:
		return orchestrator.TerminatingOrFailed, "terminating", false
	case pod.Status.Phase == corev1.PodFailed:
		return orchestrator.TerminatingOrFailed, "failed: " + cmp.Or(pod.Status.Message, pod.Status.Reason,
			"its containers exited"), false
	case pod.Status.Phase == corev1.PodSucceeded:
		return orchestrator.TerminatingOrFailed, "its containers exited", false
	}
	scheduled := podinfo.Condition(pod, corev1.PodScheduled)
	if scheduled != nil && scheduled.Status == corev1.ConditionFalse {
		return orchestrator.Pending, fmt.Sprintf("%s: %s",
			scheduled.Reason, scheduled.Message), scheduled.Reason == corev1.PodReasonUnschedulable
	}
	// Any stuck container may supply the detail, and keeps an unready pod Pending. status is that of the
	// serving container, which must be running for the pod to receive calls.
	detail = podinfo.StuckReason(pod)
	switch {
	case status != nil && ((status.State.Waiting != nil && pod.Status.PodIP != "" && status.RestartCount > 0) ||
		status.State.Terminated != nil):
		return orchestrator.Pending, cmp.Or(detail, "its container exited and will be restarted"), false
	case pod.Status.PodIP == "":
		return orchestrator.Pending, detail, false
	}
	ready := podinfo.Condition(pod, corev1.PodReady)
	switch {
	case ready != nil && ready.Status == corev1.ConditionTrue:
		return orchestrator.Ready, "", false
	case detail != "":
		return orchestrator.Pending, detail, false
	case wasReady:
		return orchestrator.NotReady, notReadyDetail(ready), false
	default:
		return orchestrator.Starting, notReadyDetail(ready), false
	}
}

func notReadyDetail(ready *corev1.PodCondition) string {
	if ready == nil {
		return "not ready yet"
	}
	return cmp.Or(ready.Message, ready.Reason, "not ready yet")
}
