package kube

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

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
	reasonHostAssigned       = "HostAssigned"
	reasonHostLost           = "HostLost"
)

// reference returns o as the subject of an Event.
func (o *workloadObject) reference() corev1.ObjectReference {
	return corev1.ObjectReference{
		APIVersion: "apps/v1",
		Kind:       o.kind,
		Namespace:  o.namespace,
		Name:       o.name,
		UID:        types.UID(o.uid),
	}
}

// recordScaleEvent records that the scaler has put a workload to sleep or woken it. Kubernetes' own
// controllers record the other changes of the replica count.
func (s *workloadScaler) recordScaleEvent(beforeScale *workloadObject, replicas int, reason string) {
	if reason != "" {
		reason = ": " + reason
	}
	switch {
	case replicas == 0:
		s.events.Record(beforeScale.reference(), corev1.EventTypeNormal, reasonSleep,
			fmt.Sprintf("Scaled from %d to 0%s", beforeScale.replicas, reason))
	case beforeScale.replicas == 0:
		s.events.Record(beforeScale.reference(), corev1.EventTypeNormal, reasonWake,
			fmt.Sprintf("Scaled from 0 to %d%s", replicas, reason))
	}
}
