package kube

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
)

// This file writes Kubernetes Events directly, because client-go's recorder would link in 44 more packages.

// Reasons of the Events that the scaler records on workloads (Deployments and StatefulSets).
const (
	reasonSleep = "Sleep"
	reasonWake  = "Wake"
	// The next two concern a workload that stopped being a function while SlimFaas had it scaled to zero.
	reasonRestored           = "Restored"
	reasonNotRestored        = "NotRestored"
	reasonInvalidAnnotations = "InvalidAnnotations"
	reasonFailedStart        = "FailedStart"
	reasonServiceClosed      = "ServiceClosed"
)

const (
	// For each workload and reason, up to eventBurst Events may be recorded in a burst, and then one per
	// eventInterval.
	eventBurst    = 5
	eventInterval = time.Minute
	// eventQPS limits the Events of all workloads together.
	eventQPS = 10
	// maxPendingEvents bounds the Events that wait to be sent. Further ones are dropped.
	maxPendingEvents     = 1000
	maxEventMessageBytes = 1024
)

type eventKey struct{ uid, reason string }

// eventLimiter is a token bucket for each workload and reason. It holds the time at which each bucket is full again.
type eventLimiter map[eventKey]time.Time

// allow reports whether an Event may be recorded now, and takes a token if so.
func (l eventLimiter) allow(key eventKey, now time.Time) bool {
	fullAt := l[key]
	if fullAt.Before(now) {
		fullAt = now
	}
	if fullAt.Sub(now) > (eventBurst-1)*eventInterval {
		return false
	}
	l[key] = fullAt.Add(eventInterval)
	return true
}

// prune deletes the buckets that are full, which behave the same as missing ones.
func (l eventLimiter) prune(now time.Time) {
	maps.DeleteFunc(l, func(_ eventKey, fullAt time.Time) bool { return fullAt.Before(now) })
}

// recordEvent queues an Event on a workload. It never blocks.
func (d *Driver) recordEvent(o *workloadObject, eventType, reason, message string) {
	d.recordEventOn(corev1.ObjectReference{
		APIVersion: "apps/v1",
		Kind:       o.kind,
		Namespace:  o.namespace,
		Name:       o.name,
		UID:        types.UID(o.uid),
	}, eventType, reason, message)
}

func (d *Driver) recordEventOn(object corev1.ObjectReference, eventType, reason, message string) {
	now := metav1.Now()
	event := &corev1.Event{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: object.Namespace,
			Name:      fmt.Sprintf("%s.%x", object.UID, now.UnixNano()),
		},
		InvolvedObject:      object,
		Type:                eventType,
		Reason:              reason,
		Message:             strings.ToValidUTF8(message[:min(len(message), maxEventMessageBytes)], ""),
		Source:              corev1.EventSource{Component: apiclient.UserAgent},
		ReportingController: apiclient.UserAgent,
		FirstTimestamp:      now,
		LastTimestamp:       now,
		Count:               1,
	}
	select {
	case d.pendingEvents <- event:
	default:
		d.log.Debug("event dropped: too many are pending", "namespace", object.Namespace, "name", object.Name,
			"reason", reason)
	}
}

// recordScaleEvent records that the scaler has put a workload to sleep or woken it. Kubernetes' own
// controllers record the other changes of the replica count.
func (d *Driver) recordScaleEvent(beforeScale *workloadObject, replicas int, reason string) {
	if reason != "" {
		reason = ": " + reason
	}
	switch {
	case replicas == 0:
		d.recordEvent(beforeScale, corev1.EventTypeNormal, reasonSleep,
			fmt.Sprintf("Scaled from %d to 0%s", beforeScale.replicas, reason))
	case beforeScale.replicas == 0:
		d.recordEvent(beforeScale, corev1.EventTypeNormal, reasonWake, fmt.Sprintf("Scaled from 0 to %d%s", replicas, reason))
	}
}

// sendEvents sends queued Events until ctx ends. An Event that cannot be sent is logged instead.
func (d *Driver) sendEvents(ctx context.Context) {
	limiter, lastPrunedAt := eventLimiter{}, time.Now()
	for {
		var event *corev1.Event
		select {
		case <-ctx.Done():
			return
		case event = <-d.pendingEvents:
		}
		now := time.Now()
		if now.Sub(lastPrunedAt) > eventBurst*eventInterval {
			limiter.prune(now)
			lastPrunedAt = now
		}
		if limiter.allow(eventKey{string(event.InvolvedObject.UID), event.Reason}, now) {
			d.sendEvent(ctx, event)
		}
	}
}

func (d *Driver) sendEvent(ctx context.Context, event *corev1.Event) {
	err := d.eventClient.Core.Post().Namespace(event.Namespace).Resource("events").Body(event).Do(ctx).Error()
	if err == nil || ctx.Err() != nil {
		return
	}
	d.log.Info("event not recorded", "namespace", event.Namespace, "workload", event.InvolvedObject.Name,
		"reason", event.Reason, "message", event.Message, "err", err)
}
