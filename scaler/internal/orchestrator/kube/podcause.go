package kube

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/function"
)

// setCause sets the code for why a pod is not ready. container and status, which may be nil, are those of the serving
// container.
func setCause(r *orchestrator.Replica, pod *corev1.Pod, container *corev1.Container, status *corev1.ContainerStatus) {
	if r.Phase == orchestrator.Ready || r.Phase == orchestrator.TerminatingOrFailed {
		return
	}
	stuck, failed := podinfo.StuckContainer(pod), failedContainer(pod)
	switch {
	case r.Unschedulable:
		r.Cause = function.CauseUnschedulable
	case stuck != nil:
		r.Cause, r.CrashCount = causeOfStuck(stuck)
	case status == nil:
	case status.State.Terminated != nil:
		r.Cause = podinfo.CauseOfExit(status.State.Terminated)
		r.Detail += podinfo.DescribeTermination(status.State.Terminated)
	case failed != nil:
		r.Cause = podinfo.CauseOfExit(failed.State.Terminated)
		r.Detail = "container " + failed.Name + " has failed" + podinfo.DescribeTermination(failed.State.Terminated)
	case status.State.Running != nil && !hasOtherReadinessConditions(pod, container):
		r.Cause = causeOfProbe(container, status)
	}
}

// failedContainer returns a container, such as an init container, that has just exited with an error, or nil.
func failedContainer(pod *corev1.Pod) *corev1.ContainerStatus {
	for _, statuses := range [][]corev1.ContainerStatus{pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses} {
		for i := range statuses {
			if exit := statuses[i].State.Terminated; exit != nil && exit.ExitCode != 0 {
				return &statuses[i]
			}
		}
	}
	return nil
}

// causeOfProbe returns the cause for a running container that is not ready. Kubernetes does not say why a probe
// fails, so a closed port is certain only for a TCP probe.
func causeOfProbe(container *corev1.Container, status *corev1.ContainerStatus) function.Cause {
	probe := container.ReadinessProbe
	if hasStarted := status.Started != nil && *status.Started; !hasStarted && container.StartupProbe != nil {
		probe = container.StartupProbe
	}
	switch {
	case probe == nil:
		return function.CauseOther
	case probe.TCPSocket != nil:
		return function.CausePortClosed
	}
	return function.CauseUnhealthy
}

func causeOfStuck(status *corev1.ContainerStatus) (cause function.Cause, crashCount int) {
	switch reason := status.State.Waiting.Reason; {
	case reason == "CrashLoopBackOff":
		return podinfo.CauseOfExit(status.LastTerminationState.Terminated), int(status.RestartCount) + 1
	case slices.Contains(podinfo.ImageErrorReasons, reason):
		return function.CauseImageUnavailable, 0
	}
	return function.CauseCannotRun, 0
}

const missingPortReason = "no port is declared: create a Service for it, add ports: [{containerPort: " +
	`8080}] to its container, or set SlimFaas/Port: "8080"`

// flagMissingPort marks replicas without a known port as Pending, and explains how to declare one.
func flagMissingPort(replicas []orchestrator.Replica) {
	for i := range replicas {
		if r := &replicas[i]; len(r.Ports) == 0 && r.Phase != orchestrator.TerminatingOrFailed {
			r.Phase = orchestrator.Pending
			r.Cause = function.CausePortClosed
			r.CrashCount = 0
			r.Detail = missingPortReason
		}
	}
}
