package events

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestResolvedPodWarningIsNotReported(t *testing.T) {
	t.Parallel()
	for reasons, want := range map[string]string{
		"FailedScheduling Scheduled":                   "",
		"FailedScheduling Scheduled Pulling":           "",
		"FailedScheduling Scheduled FailedMount":       "FailedMount: why",
		"Scheduled FailedMount SuccessfulAttachVolume": "FailedMount: why",
		"Scheduled FailedMount Pulling":                "",
		"Pulled Started FailedCreatePodSandBox":        "FailedCreatePodSandBox: why",
	} {
		var events []corev1.Event
		for reason := range strings.FieldsSeq(reasons) {
			event := corev1.Event{Type: corev1.EventTypeNormal, Reason: reason, Message: "why"}
			if strings.HasPrefix(reason, "Failed") {
				event.Type = corev1.EventTypeWarning
			}
			events = append(events, event)
		}
		if got := currentPodWarning(events); got != want {
			t.Errorf("currentPodWarning(%s) = %q, want %q", reasons, got, want)
		}
	}
}
