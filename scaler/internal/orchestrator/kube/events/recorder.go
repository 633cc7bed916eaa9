// Package events records Kubernetes Events, and reads from them why a pod is missing or pending.
//
// It writes Events directly, because client-go's recorder would link in 44 more packages.
package events

import (
	"fmt"
	"log/slog"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
)

const (
	// For each workload and reason, up to eventBurst Events may be recorded in a burst, and then one per
	// eventInterval.
	eventBurst    = 5
	eventInterval = time.Minute
	// QPS limits the Events of all workloads together.
	QPS = 10
	// maxPendingEvents bounds the Events that wait to be sent. Further ones are dropped.
	maxPendingEvents = 1000
	// maxEventMessageBytes leaves room for the ellipsis within 1 KiB.
	maxEventMessageBytes = 1024 - len("…")
)

// Recorder queues Events for a Sender. It is safe for concurrent use.
type Recorder struct {
	pending chan *corev1.Event
	log     *slog.Logger
}

// NewRecorder returns a Recorder with an empty queue.
func NewRecorder(log *slog.Logger) *Recorder {
	return &Recorder{
		pending: make(chan *corev1.Event, maxPendingEvents),
		log:     log,
	}
}

// Pending returns the queue.
func (r *Recorder) Pending() <-chan *corev1.Event { return r.pending }

// Record queues an Event on an object. It never blocks.
func (r *Recorder) Record(object corev1.ObjectReference, eventType, reason, message string) {
	now := metav1.Now()
	event := &corev1.Event{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: object.Namespace,
			Name:      fmt.Sprintf("%s.%x", object.UID, now.UnixNano()),
		},
		InvolvedObject:      object,
		Type:                eventType,
		Reason:              reason,
		Message:             strings.ToValidUTF8(truncate.Bytes(message, maxEventMessageBytes), ""),
		Source:              corev1.EventSource{Component: apiclient.UserAgent},
		ReportingController: apiclient.UserAgent,
		FirstTimestamp:      now,
		LastTimestamp:       now,
		Count:               1,
	}
	select {
	case r.pending <- event:
	default:
		r.log.Debug("event dropped: too many are pending", "namespace", object.Namespace, "name", object.Name,
			"reason", reason)
	}
}
