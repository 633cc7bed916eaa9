package kube

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

const (
	// missingPodDelay is how long a StatefulSet may be missing a pod before its Events are first read.
	missingPodDelay = time.Second
	// eventPollInterval is the time between later reads of those Events.
	eventPollInterval = 5 * time.Second
	// maxRefusalBytes limits the API server's message about a refused pod. Pod Security lists every
	// violation.
	maxRefusalBytes = 700
)

// deploymentRefusal returns why the API server refuses to create a Deployment's pods, or "" if it does not.
// Typical causes are a quota, Pod Security, a webhook or a missing service account.
func deploymentRefusal(d *appsv1.Deployment) string {
	for i := range d.Status.Conditions {
		if c := &d.Status.Conditions[i]; c.Type == appsv1.DeploymentReplicaFailure && c.Status == corev1.ConditionTrue {
			return describeRefusal(d.Namespace, cmp.Or(c.Message, c.Reason))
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
		"make it: kubectl -n %[1]s create serviceaccount %[2]s; or take serviceAccountName out of the pod template"},
	{regexp.MustCompile(`exceeded quota: ([^ ,]+)`),
		"raise it: kubectl -n %[1]s edit resourcequota %[2]s; or ask for less in resources"},
	{regexp.MustCompile(`failed calling webhook "([^"]+)"`),
		"the webhook %[2]s does not answer: repair it, or remove its configuration"},
}

// describeRefusal turns the API server's message into text for users, with a remedy if one is known.
func describeRefusal(namespace, message string) string {
	text := "no pod can be made: " + strings.ToValidUTF8(message[:min(len(message), maxRefusalBytes)], "")
	for _, known := range remedies {
		if found := known.pattern.FindStringSubmatch(message); found != nil {
			return text + "; " + fmt.Sprintf(known.remedy, namespace, found[1])
		}
	}
	return text
}

// isMissingPod reports whether r is a StatefulSet whose controller should have created another pod by now.
// The reason appears only in its Events, not in its status.
func (v *view) isMissingPod(r ref) bool {
	o := v.objects[r]
	if o == nil || r.kind != statefulSet || !function.IsFunction(o.annotations) {
		return false
	}
	for _, tracked := range v.podsByOwner[r] {
		phase := v.replicaOf(tracked).Phase
		if phase == orchestrator.Gone || o.ordered && phase != orchestrator.Ready {
			return false // the next pod waits for this one
		}
	}
	return len(v.podsByOwner[r]) < o.replicas
}

// pollRefusal reads a StatefulSet's Events for as long as it is missing a pod, and publishes the reason.
func (s *session) pollRefusal(ctx context.Context, r ref) {
	for wait := missingPodDelay; ; wait = eventPollInterval {
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
		if !s.recheckMissingPod(r) {
			return
		}
		text, err := s.lastRefusal(ctx, r)
		switch {
		case isForbidden(err):
			s.logMissingPermission("events", "", r.namespace, "list",
				"the reason why a StatefulSet gets no pods is not reported")
			text = fmt.Sprintf(`no pod is made, and the scaler may not read why; `+
				`add to its Role: {apiGroups: [""], resources: [events], verbs: [list]}, `+
				"or see kubectl -n %s describe statefulset %s", r.namespace, r.name)
		case err != nil:
			continue
		}
		s.mu.Lock()
		if s.view.refusals[r] != text {
			s.view.refusals[r] = text
			s.publishWorkloads([]ref{r})
		}
		s.mu.Unlock()
	}
}

// recheckMissingPod reports whether the StatefulSet is still missing a pod. If not, it clears the recorded
// refusal and the note that pollRefusal is running.
func (s *session) recheckMissingPod(r ref) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.view.isMissingPod(r) {
		return true
	}
	delete(s.pollingRefusal, r)
	if s.view.refusals[r] != "" {
		delete(s.view.refusals, r)
		s.publishWorkloads([]ref{r})
	}
	return false
}

// lastRefusal describes the newest FailedCreate Event of a StatefulSet or Job. It returns "" if there is
// none.
func (d *Driver) lastRefusal(ctx context.Context, r ref) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, shortRequestTimeout)
	defer cancel()
	var events corev1.EventList
	selector := fields.Set{"involvedObject.kind": r.kind, "involvedObject.name": r.name, "reason": "FailedCreate"}
	err := d.client.core.Get().Namespace(r.namespace).Resource("events").
		VersionedParams(&metav1.ListOptions{FieldSelector: selector.String()}, parameterCodec).Do(ctx).Into(&events)
	if err != nil {
		return "", fmt.Errorf("list the events of %s %s: %w", r.kind, r.name, err)
	}
	var last *corev1.Event
	for i := range events.Items {
		if event := &events.Items[i]; last == nil || event.LastTimestamp.After(last.LastTimestamp.Time) {
			last = event
		}
	}
	if last == nil {
		return "", nil
	}
	_, message, found := strings.Cut(last.Message, " failed error: ")
	if !found {
		message = strings.TrimPrefix(last.Message, "Error creating: ")
	}
	return describeRefusal(r.namespace, message), nil
}
