// Package podinfo has what functions and jobs both need to know about a pod: its status, which fields to cache, and
// which addresses it owns.
package podinfo

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
)

// MaxDetailBytes limits messages from the container runtime.
const MaxDetailBytes = 300

// Address returns a pod's IP, or "" if the pod has terminated: the IP stays in its status, but may have
// been reassigned.
func Address(pod *corev1.Pod) string {
	if pod.Status.Phase == corev1.PodFailed || pod.Status.Phase == corev1.PodSucceeded {
		return ""
	}
	return pod.Status.PodIP
}

// ContainerStatus returns the status of a container, or nil. container may be nil.
func ContainerStatus(pod *corev1.Pod, container *corev1.Container) *corev1.ContainerStatus {
	if container == nil {
		return nil
	}
	for i := range pod.Status.ContainerStatuses {
		if pod.Status.ContainerStatuses[i].Name == container.Name {
			return &pod.Status.ContainerStatuses[i]
		}
	}
	return nil
}

// Condition returns a pod's condition of a kind, or nil.
func Condition(pod *corev1.Pod, kind corev1.PodConditionType) *corev1.PodCondition {
	for i := range pod.Status.Conditions {
		if pod.Status.Conditions[i].Type == kind {
			return &pod.Status.Conditions[i]
		}
	}
	return nil
}

// IsScheduled reports whether a pod has a node.
func IsScheduled(pod *corev1.Pod) bool {
	scheduled := Condition(pod, corev1.PodScheduled)
	return scheduled != nil && scheduled.Status == corev1.ConditionTrue
}

// ImageErrorReasons are the waiting reasons which mean that a container's image is unavailable.
var ImageErrorReasons = []string{
	"ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull", "ImageInspectError",
	"RegistryUnavailable",
}

// HasExited reports whether all containers of a pod, including sidecars, have exited and will not be restarted.
func HasExited(pod *corev1.Pod) bool {
	if pod.Status.Phase == corev1.PodFailed || pod.Status.Phase == corev1.PodSucceeded {
		return true
	}
	mayRun := func(status corev1.ContainerStatus) bool { return status.State.Terminated == nil }
	return pod.DeletionTimestamp != nil && len(pod.Status.ContainerStatuses) > 0 &&
		!slices.ContainsFunc(pod.Status.ContainerStatuses, mayRun) &&
		!slices.ContainsFunc(pod.Status.InitContainerStatuses, mayRun)
}

// CauseOfExit returns the cause that a container's exit stands for. exit may be nil.
func CauseOfExit(exit *corev1.ContainerStateTerminated) function.Cause {
	switch {
	case exit == nil:
		return function.CauseCrashed
	case exit.Reason == "StartError" || exit.Reason == "ContainerCannotRun":
		return function.CauseCannotRun
	}
	return function.CauseOfExit(int(exit.ExitCode), exit.Reason == "OOMKilled")
}

// StuckContainer returns the first container of the pod that cannot run, because of a failed image pull, a crash or a
// missing ConfigMap, for example. It returns nil if there is none.
func StuckContainer(pod *corev1.Pod) *corev1.ContainerStatus {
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

// StuckReason describes the pod's StuckContainer, or returns "".
func StuckReason(pod *corev1.Pod) string {
	status := StuckContainer(pod)
	if status == nil {
		return ""
	}
	waiting := status.State.Waiting
	text := fmt.Sprintf("container %s: %s", status.Name, waiting.Reason)
	if lastExit := status.LastTerminationState.Terminated; lastExit != nil {
		text += DescribeTermination(lastExit)
	}
	if waiting.Message != "" {
		text += ": " + waiting.Message
	}
	// The runtime's message may hold any bytes, and invalid UTF-8 cannot be sent in a protobuf string.
	return strings.ToValidUTF8(truncate.Bytes(text, MaxDetailBytes), "")
}

// DescribeTermination returns how a container ended, in parentheses and with a leading space.
func DescribeTermination(exit *corev1.ContainerStateTerminated) string {
	text := fmt.Sprintf(" (it exited with code %d", exit.ExitCode)
	if CauseOfExit(exit) == function.CauseOOMKilled {
		text += ", OOMKilled: it needs more memory"
	}
	if line := printable.ErrorLine(exit.Message, MaxDetailBytes/2); line != "" {
		text += ", last error: " + strconv.Quote(line)
	}
	return text + ")"
}
