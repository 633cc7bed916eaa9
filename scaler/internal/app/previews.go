package app

import (
	"context"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/previews"
)

// recordPreviews is the leader's task that has deleted previews erased. It returns at once outside Kubernetes.
func (a *App) recordPreviews(ctx context.Context) {
	lister, ok := a.Orchestrator.(orchestrator.NamespaceLister)
	if !ok {
		return
	}
	previews.Recorder{
		Workloads: a.workloads,
		Lister:    lister,
		Queue:     a.queue,
		OnChange:  a.jobs.NotifyQueueChanged,
		Log:       a.Log,
	}.Lead(ctx)
}
