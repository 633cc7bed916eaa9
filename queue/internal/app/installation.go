package app

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// ensureInstallationID gives the installation a random, permanent ID if it has none. It runs on the leader.
func (a *App) ensureInstallationID(ctx context.Context) {
	for {
		var existing string
		a.node.View(func(m *fsm.Machine) { existing = m.Installation() })
		if existing != "" {
			return
		}
		var id [16]byte
		_, _ = rand.Read(id[:]) // never fails
		if _, _, err := a.node.Propose(ctx,
			[]raftcmd.Command{raftcmd.SetInstallation{ID: hex.EncodeToString(id[:])}}); err != nil {
			a.log.Debug("setting the installation ID failed, retrying", "err", err)
		}
		if !notify.Pause(ctx, time.Second) {
			return
		}
	}
}
