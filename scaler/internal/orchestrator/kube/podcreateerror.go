package kube

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/function"
)

const (
	// missingPodDelay is how long a StatefulSet may be missing a pod before its Events are first read.
	missingPodDelay = time.Second
	// eventPollInterval is the time between later reads of those Events.
	eventPollInterval = 5 * time.Second
	// maxPodCreateErrorBytes limits the API server's message about a pod that it refused to create. The
	// message can be long, because Pod Security admission lists every violation.
	maxPodCreateErrorBytes = 700
)

// deploymentPodCreateError returns why the API server refuses to create a Deployment's pods, or "" if it does not.
// Typical causes are a quota, Pod Security, a webhook or a missing service account.
func deploymentPodCreateError(d *appsv1.Deployment) string {
	for i := range d.Status.Conditions {
		if c := &d.Status.Conditions[i]; c.Type == appsv1.DeploymentReplicaFailure && c.Status == corev1.ConditionTrue {
			return describePodCreateError(d.Namespace, cmp.Or(c.Message, c.Reason))
		}
	}
	return ""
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

// describePodCreateError turns the API server's message into text for users, with a remedy if one is known.
func describePodCreateError(namespace, message string) string {
	text := "cannot create a pod: " + strings.ToValidUTF8(message[:min(len(message), maxPodCreateErrorBytes)], "")
	for _, entry := range remedies {
		if match := entry.pattern.FindStringSubmatch(message); match != nil {
			return text + "; " + fmt.Sprintf(entry.remedy, namespace, match[1])
		}
	}
	return text
}

// isMissingPod reports whether r is a StatefulSet whose controller should have created another pod by now.
// The reason for a missing pod appears only in the StatefulSet's Events, not in its status.
func (cluster *clusterCache) isMissingPod(r workloadRef) bool {
	o := cluster.workloads[r]
	if o == nil || r.kind != kindStatefulSet || !function.IsFunction(o.annotations) {
		return false
	}
	for _, tracked := range cluster.podsByOwner[r] {
		phase := cluster.replicaOf(tracked).Phase
		if phase == orchestrator.TerminatingOrFailed || (o.startsPodsInOrder && phase != orchestrator.Ready) {
			return false // the controller creates no further pod until this one is gone or ready
		}
	}
	return len(cluster.podsByOwner[r]) < o.replicas
}

// pollPodCreateError reads a StatefulSet's Events for as long as it is missing a pod, and publishes the
// reason as part of the workload's state.
func (s *watchSession) pollPodCreateError(ctx context.Context, r workloadRef) {
	for delay := missingPodDelay; ; delay = eventPollInterval {
		timer := time.NewTimer(delay)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
		if !s.recheckMissingPod(r) {
			return
		}
		reason, err := s.fetchPodCreateError(ctx, r)
		switch {
		case apiclient.IsForbidden(err):
			s.permissions.ReportMissing("events", "", r.namespace, "list",
				"the reason why a StatefulSet gets no pods is not reported")
			reason = fmt.Sprintf("no pod was created, and the scaler has no permission to read why; add to its Role: "+
				`{apiGroups: [""], resources: [events], verbs: [list]}, or see kubectl -n %s describe statefulset %s`,
				r.namespace, r.name)
		case err != nil:
			continue
		default:
			s.permissions.Clear("events", r.namespace)
		}
		s.mu.Lock()
		if s.cluster.podCreateErrors[r] != reason {
			s.cluster.podCreateErrors[r] = reason
			s.publishWorkloads([]workloadRef{r})
		}
		s.mu.Unlock()
	}
}

// recheckMissingPod reports whether the StatefulSet is still missing a pod. If not, it clears the recorded
// error and marks pollPodCreateError as no longer running for it.
func (s *watchSession) recheckMissingPod(r workloadRef) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cluster.isMissingPod(r) {
		return true
	}
	delete(s.isPollingCreateError, r)
	if s.cluster.podCreateErrors[r] != "" {
		delete(s.cluster.podCreateErrors, r)
		s.publishWorkloads([]workloadRef{r})
	}
	return false
}

// fetchPodCreateError describes the newest FailedCreate Event of a StatefulSet or Job. It returns "" if there is
// none.
func (d *Driver) fetchPodCreateError(ctx context.Context, r workloadRef) (string, error) {
	events, err := d.fetchEvents(ctx, r, fields.Set{"reason": "FailedCreate"})
	if len(events) == 0 {
		return "", err
	}
	newest := &events[len(events)-1]
	_, message, found := strings.Cut(newest.Message, " failed error: ")
	if !found {
		message = strings.TrimPrefix(newest.Message, "Error creating: ")
	}
	return describePodCreateError(r.namespace, message), nil
}

// fetchPodWarning returns the currentPodWarning of a pod that has a node.
func (d *Driver) fetchPodWarning(ctx context.Context, r workloadRef) (string, error) {
	events, err := d.fetchEvents(ctx, r, nil)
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
	return strings.ToValidUTF8(text[:min(len(text), maxPodCreateErrorBytes)], "")
}

// fetchEvents returns the Events of an object that match filter, oldest first.
func (d *Driver) fetchEvents(ctx context.Context, r workloadRef, filter fields.Set) ([]corev1.Event, error) {
	ctx, cancel := context.WithTimeout(ctx, apiclient.ShortRequestTimeout)
	defer cancel()
	var events corev1.EventList
	selector := fields.Set{"involvedObject.kind": r.kind, "involvedObject.name": r.name}
	maps.Copy(selector, filter)
	err := d.client.Core.Get().Namespace(r.namespace).Resource("events").
		VersionedParams(&metav1.ListOptions{FieldSelector: selector.String()}, apiclient.ParameterCodec()).Do(ctx).Into(&events)
	if err != nil {
		return nil, fmt.Errorf("list the events of %s %s: %w", r.kind, r.name, err)
	}
	slices.SortStableFunc(events.Items, func(a, b corev1.Event) int {
		return a.LastTimestamp.Compare(b.LastTimestamp.Time)
	})
	return events.Items, nil
}
