package app

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// ensureInstallationID stores a random, permanent ID for this SlimFaas installation in the Raft log, unless
// the log has one. It runs on the leader, and retries until it succeeds or ctx is done.
func (a *App) ensureInstallationID(ctx context.Context) {
	for {
		var currentID string
		a.node.View(func(m *fsm.Machine) { currentID = m.InstallationID() })
		if currentID != "" {
			return
		}
		var id [16]byte
		_, _ = rand.Read(id[:]) // never fails
		if _, _, err := a.node.Propose(ctx,
			[]raftcmd.Command{raftcmd.SetInstallation{ID: hex.EncodeToString(id[:])}}); err != nil {
			a.log.Debug("setting the installation ID failed, retrying", "err", err)
		}
		if !notify.Sleep(ctx, time.Second) {
			return
		}
	}
}
