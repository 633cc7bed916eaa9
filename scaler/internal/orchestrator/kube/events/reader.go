package events

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
)

// maxPodCreateErrorBytes limits the API server's message about a pod that it refused to create. The
// message can be long, because Pod Security admission lists every violation.
const maxPodCreateErrorBytes = 700

// Object names the subject of Events.
type Object struct{ Namespace, Kind, Name string }

// Reader reads the Events of an object.
type Reader struct{ Client *apiclient.Client }

// PodCreateError describes the newest FailedCreate Event of a StatefulSet or Job. It returns "" if there is
// none.
func (r Reader) PodCreateError(ctx context.Context, object Object) (string, error) {
	events, err := r.list(ctx, object, fields.Set{"reason": "FailedCreate"})
	if len(events) == 0 {
		return "", err
	}
	newest := &events[len(events)-1]
	_, message, found := strings.Cut(newest.Message, " failed error: ")
	if !found {
		message = strings.TrimPrefix(newest.Message, "Error creating: ")
	}
	return DescribePodCreateError(object.Namespace, message), nil
}

// WasLastPodKilled reports whether the kubelet had to stop a container, other than a sidecar, of the pod that a Job
// created last. Events outlive the pod, usually by an hour.
func (r Reader) WasLastPodKilled(ctx context.Context, job Object) (bool, error) {
	created, err := r.list(ctx, job, fields.Set{"reason": "SuccessfulCreate"})
	if len(created) == 0 {
		return false, err
	}
	_, podName, _ := strings.Cut(created[len(created)-1].Message, "Created pod: ")
	pod := Object{
		Namespace: job.Namespace,
		Kind:      "Pod",
		Name:      podName,
	}
	kills, err := r.list(ctx, pod, fields.Set{"reason": "Killing"})
	return slices.ContainsFunc(kills, func(e corev1.Event) bool {
		return strings.HasPrefix(e.InvolvedObject.FieldPath, "spec.containers{")
	}), err
}

// PodWarning returns the currentPodWarning of a pod that has a node.
func (r Reader) PodWarning(ctx context.Context, object Object) (string, error) {
	events, err := r.list(ctx, object, nil)
	return currentPodWarning(events), err
}

// currentPodWarning describes the newest warning among the Events of a pod that has a node, such as a volume that
// cannot be mounted. It returns "" if there is none, or if the pod has got further since. events are oldest first.
func currentPodWarning(events []corev1.Event) (text string) {
	for i := range events {
		switch event := &events[i]; {
		case event.Reason == "FailedScheduling":
		case event.Type == corev1.EventTypeWarning:
			text = event.Reason + ": " + event.Message
		case slices.Contains([]string{"Pulling", "Pulled", "Created", "Started"}, event.Reason):
			text = ""
		}
	}
	return strings.ToValidUTF8(truncate.Bytes(text, maxPodCreateErrorBytes), "")
}

// list returns the Events of an object that match filter, oldest first.
func (r Reader) list(ctx context.Context, object Object, filter fields.Set) ([]corev1.Event, error) {
	ctx, cancel := context.WithTimeout(ctx, apiclient.ShortRequestTimeout)
	defer cancel()
	var events corev1.EventList
	selector := fields.Set{"involvedObject.kind": object.Kind, "involvedObject.name": object.Name}
	maps.Copy(selector, filter)
	err := r.Client.Core.Get().Namespace(object.Namespace).Resource("events").
		VersionedParams(&metav1.ListOptions{FieldSelector: selector.String()}, apiclient.ParameterCodec()).
		Do(ctx).Into(&events)
	if err != nil {
		return nil, fmt.Errorf("list the events of %s %s: %w", object.Kind, object.Name, err)
	}
	slices.SortStableFunc(events.Items, func(a, b corev1.Event) int {
		return a.LastTimestamp.Compare(b.LastTimestamp.Time)
	})
	return events.Items, nil
}

// remedies maps the API server's messages to suggested fixes. Each remedy is a format string that takes the
// namespace and the pattern's submatch.
var remedies = []struct {
	pattern *regexp.Regexp
	remedy  string
}{
	{regexp.MustCompile(`serviceaccount "([^"]+)" not found`),
		"create it: kubectl -n %[1]s create serviceaccount %[2]s; or remove serviceAccountName from the pod template"},
	{regexp.MustCompile(`exceeded quota: ([^ ,]+)`),
		"raise the quota: kubectl -n %[1]s edit resourcequota %[2]s; or request fewer resources"},
	{regexp.MustCompile(`failed calling webhook "([^"]+)"`),
		"the webhook %[2]s does not respond: fix it, or remove its configuration"},
}

// DescribePodCreateError turns the API server's message into text for users, with a remedy if one is known.
func DescribePodCreateError(namespace, message string) string {
	text := "cannot create a pod: " + strings.ToValidUTF8(truncate.Bytes(message, maxPodCreateErrorBytes), "")
	for _, entry := range remedies {
		if match := entry.pattern.FindStringSubmatch(message); match != nil {
			return text + "; " + fmt.Sprintf(entry.remedy, namespace, match[1])
		}
	}
	return text
}
