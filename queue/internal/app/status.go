package app

import (
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/procstatus"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// processStatus returns what this node reports to `slimfaas doctor`.
func (a *App) processStatus() *wire.ProcessStatus {
	status := procstatus.New(a.config.Name, a.tlsFiles, nil)
	space, level, _ := a.node.DiskStatus()
	status.Disk = &wire.DiskStatus{
		UsedPercent: space.UsedPercent, RejectPercent: a.config.DiskRefuse, Rejecting: level >= disk.LevelRejectCalls,
	}
	return status
}
