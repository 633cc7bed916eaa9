package kube

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// maxDetailBytes limits messages from the container runtime.
const maxDetailBytes = 300

// setCause sets the code for why a pod is not ready. container and status, which may be nil, are those of the serving
// container.
func setCause(r *orchestrator.Replica, pod *corev1.Pod, container *corev1.Container, status *corev1.ContainerStatus) {
	if r.Phase == orchestrator.Ready || r.Phase == orchestrator.TerminatingOrFailed {
		return
	}
	stuck := stuckContainer(pod)
	switch {
	case r.Unschedulable:
		r.Cause = function.CauseUnschedulable
	case stuck != nil:
		r.Cause, r.CrashCount = causeOfStuck(stuck)
	case status == nil:
	case status.State.Terminated != nil:
		r.Cause = causeOfExit(status.State.Terminated)
		r.NotReadyReason += describeTermination(status.State.Terminated)
	case status.State.Running != nil && !hasOtherReadinessConditions(pod, container):
		r.Cause = causeOfProbe(container, status)
	}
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
		return causeOfExit(status.LastTerminationState.Terminated), int(status.RestartCount) + 1
	case slices.Contains(imageErrorReasons, reason):
		return function.CauseImageUnavailable, 0
	}
	return function.CauseCannotRun, 0
}

func causeOfExit(exit *corev1.ContainerStateTerminated) function.Cause {
	switch {
	case exit == nil:
		return function.CauseCrashed
	case exit.Reason == "StartError" || exit.Reason == "ContainerCannotRun":
		return function.CauseCannotRun
	}
	return function.CauseOfExit(int(exit.ExitCode), exit.Reason == "OOMKilled")
}

// stuckContainer returns the first container of the pod that cannot run, because of a failed image pull, a crash or a
// missing ConfigMap, for example. It returns nil if there is none.
func stuckContainer(pod *corev1.Pod) *corev1.ContainerStatus {
	for _, statuses := range [][]corev1.ContainerStatus{pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses} {
		for i := range statuses {
			waiting := statuses[i].State.Waiting
			if waiting != nil && !slices.Contains([]string{"", "ContainerCreating", "PodInitializing"}, waiting.Reason) {
				return &statuses[i]
			}
		}
	}
	return nil
}

// stuckReason describes the pod's stuckContainer, or returns "".
func stuckReason(pod *corev1.Pod) string {
	status := stuckContainer(pod)
	if status == nil {
		return ""
	}
	waiting := status.State.Waiting
	text := fmt.Sprintf("container %s: %s", status.Name, waiting.Reason)
	if lastExit := status.LastTerminationState.Terminated; lastExit != nil {
		text += describeTermination(lastExit)
	}
	if waiting.Message != "" {
		text += ": " + waiting.Message
	}
	// Truncation may split a rune, and invalid UTF-8 cannot be sent in a protobuf string.
	return strings.ToValidUTF8(text[:min(len(text), maxDetailBytes)], "")
}

// describeTermination returns how a container ended, in parentheses and with a leading space.
func describeTermination(exit *corev1.ContainerStateTerminated) string {
	text := fmt.Sprintf(" (it exited with code %d", exit.ExitCode)
	if causeOfExit(exit) == function.CauseOOMKilled {
		text += ", OOMKilled: it needs more memory"
	}
	if line := printable.ErrorLine(exit.Message, maxDetailBytes/2); line != "" {
		text += ", last error: " + strconv.Quote(line)
	}
	return text + ")"
}

// flagMissingPort marks replicas without a known port as Pending, and explains how to declare one.
func flagMissingPort(replicas []orchestrator.Replica) {
	for i := range replicas {
		if r := &replicas[i]; len(r.Ports) == 0 && r.Phase != orchestrator.TerminatingOrFailed {
			r.Phase = orchestrator.Pending
			r.Cause = function.CausePortClosed
			r.CrashCount = 0
			r.NotReadyReason = "no port is declared: create a Service for it, add ports: [{containerPort: " +
				`8080}] to its container, or set SlimFaas/Port: "8080"`
		}
	}
}
