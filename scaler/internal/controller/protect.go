package controller

import (
	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
)

// preventScaleDown overrides any decision that would lower the replica count of a workload that must not be
// scaled down, and cancels its restart. The orchestrator's driver refuses such a request anyway; this keeps
// the replicas from being drained for nothing.
func (st *functionState) preventScaleDown(f *workload.Function, currentReplicas int) {
	if f.NoScaleDownReason == "" {
		return
	}
	st.restart = nil
	d := &st.decision
	if d.Replicas < currentReplicas {
		d.Replicas, d.Kind = currentReplicas, decide.NoChange
		d.Reason, d.WhatWouldChangeIt = f.NoScaleDownReason, "scales down once the workload's configuration allows it"
		d.Code = function.CodeNoScaleDown
	}
	// Clients count down to the sleep of a function that has this code.
	if d.Code == function.CodeIdle && d.Replicas > f.Spec.ReplicasMin {
		d.Reason = f.NoScaleDownReason
		d.Code = function.CodeNoScaleDown
		d.WhatWouldChangeIt = "stays awake until the workload's configuration allows a scale-down"
	}
}
