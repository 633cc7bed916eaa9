package kube

import (
	"strconv"

	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// serviceState is everything that decides where a Service without a selector leads.
type serviceState struct {
	// These describe the workload that it names.
	hasWorkload  bool
	isFunction   bool
	isInvalid    bool
	isRestricted bool // its callers must not bypass the edges; always set with isInvalid

	// These describe its current slices.
	wasFunction        bool // one has the workload's functionLabel
	listsEdges         bool // every port has a ready edge
	listsPods          bool // one of this installation's slices leads to pods
	listsAllPods       bool // no write is needed to list the workload's ready pods
	isPartlyHandedOver bool
	isHandedOver       bool // all slices are, by the current handover, and they list a pod

	// handover is nil on a standby, and on a leader that has not read the queue's state yet.
	handover *override.Handover
}

func (s serviceState) isUninstalling() bool { return s.handover != nil && s.handover.Since != 0 }

// handoverID returns the value of handoverLabel, or "" without an uninstall.
func (s serviceState) handoverID() string {
	if !s.isUninstalling() {
		return ""
	}
	return strconv.FormatInt(s.handover.Since, 10)
}

// sliceContents says what a Service's slices must hold. The zero value closes the Service.
type sliceContents struct {
	leaveAlone bool
	edges      bool // the ready edges that listen on the Service's ports
	pods       bool // the workload's ready pods
	// handOver labels the slices as those of Kubernetes, whose controller takes them over when the selector is back.
	handOver bool
	// deleteLeftovers deletes what Kubernetes has kept from the time of the selector.
	deleteLeftovers bool
}

// decideContents decides what a Service's slices hold. Whenever a Service moves between the edges and its pods, the
// new endpoints are listed before the old ones go.
func decideContents(s serviceState) sliceContents {
	isUninstalling := s.isUninstalling()
	if (s.isPartlyHandedOver && s.handover == nil) || (s.isHandedOver && isUninstalling) {
		return sliceContents{leaveAlone: true}
	}
	if s.isFunction && !isUninstalling {
		if s.isInvalid {
			return sliceContents{edges: true}
		}
		return sliceContents{edges: true, pods: s.listsPods && !s.listsEdges, deleteLeftovers: s.listsEdges}
	}
	isOverridden := isUninstalling && s.handover.OpensRestricted
	isLeaving := s.isFunction || s.wasFunction
	mayOpen := s.hasWorkload && ((isLeaving && !s.isRestricted) || isOverridden)
	if mayOpen && !s.listsAllPods {
		return sliceContents{edges: true, pods: true}
	}
	return sliceContents{pods: mayOpen, handOver: isUninstalling}
}
