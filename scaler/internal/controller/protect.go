package controller

import (
	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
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
	}
}
