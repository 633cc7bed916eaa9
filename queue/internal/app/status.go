package app

import (
	"cmp"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// processStatus returns what this node reports to `slimfaas doctor`.
func (a *App) processStatus() *wire.ProcessStatus {
	status := statusview.New(a.config.Name, a.tlsFiles, nil)
	usage := a.node.DiskStatus()
	status.Disk = &wire.DiskStatus{
		UsedPercent:     usage.UsedPercent,
		RejectPercent:   usage.RejectCallsPercent,
		Rejecting:       usage.Level >= disk.LevelRejectCalls,
		CatchUpObstacle: cmp.Or(a.node.NotStoringReason(), a.node.SnapshotObstacle()),
	}
	status.StateHashes = a.node.StateHashes()
	status.OtherHistories = a.node.OtherHistories()
	return status
}
