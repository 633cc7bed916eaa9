package kube

import (
	"context"
	"fmt"
	"io"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

var (
	_ orchestrator.Runner           = (*Driver)(nil)
	_ orchestrator.NamespacedRunner = (*Driver)(nil)
)

// WatchRuns implements orchestrator.Runner.
func (d *Driver) WatchRuns(ctx context.Context, sink orchestrator.RunSink) error {
	return d.jobs.WatchRuns(ctx, sink)
}

// StartRun implements orchestrator.Runner.
func (d *Driver) StartRun(ctx context.Context, request orchestrator.RunRequest) error {
	if d.fence.recordAndReportStale(request.Epoch) {
		return fmt.Errorf("start run %s: %w", request.Name, orchestrator.ErrStaleEpoch)
	}
	return d.jobs.StartRun(ctx, request)
}

// DeleteRun implements orchestrator.Runner. epoch is the fencing token of the leading scaler.
func (d *Driver) DeleteRun(ctx context.Context, name string, epoch uint64) error {
	if d.fence.recordAndReportStale(epoch) {
		return fmt.Errorf("drop run %s: %w", name, orchestrator.ErrStaleEpoch)
	}
	return d.jobs.DeleteRun(ctx, name)
}

// CopyRunOutput implements orchestrator.Runner.
func (d *Driver) CopyRunOutput(ctx context.Context, w io.Writer, name string, options logquery.Options) error {
	return d.jobs.CopyRunOutput(ctx, w, name, options)
}

// JobScope implements orchestrator.NamespacedRunner. only is empty for several or all namespaces.
func (d *Driver) JobScope() (own, only string) { return d.scope.Own, d.scope.Single() }
