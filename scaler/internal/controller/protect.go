package controller

import (
	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
)

// preventScaleDown overrides any decision that would lower the replicas of a protected workload.
// The driver refuses such a request anyway; this keeps the replicas from being drained for nothing.
func (st *functionState) preventScaleDown(f *workload.Function, current int) {
	if f.NoScaleDown == "" {
		return
	}
	st.restart = nil
	d := &st.decision
	if d.Replicas < current {
		d.Replicas, d.Kind = current, decide.Keep
		d.Reason, d.WhatWouldChangeIt = f.NoScaleDown, "a change of the workload that allows scaling down"
	}
}
