package dispatch

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// PrepareReport returns the command that records r, or nil if r needs none. A success completes the call even if
// that waits for a retry. A failure ends the attempt in progress.
func (d *Dispatcher) PrepareReport(r Report) (command raftcmd.Command, err error) {
	err = ErrNotLeading
	d.config.Raft.View(func(m *fsm.Machine) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.assigner != nil {
			command, err = d.assigner.prepareReport(m, r, time.Now())
		}
	})
	return command, err
}

// recordLateResponse completes a call that waits for a retry, if result shows that an earlier attempt has succeeded.
func (d *Dispatcher) recordLateResponse(ctx context.Context, result *wire.TryResult) {
	var call fsm.Call
	d.config.Raft.View(func(m *fsm.Machine) { call, _ = m.Call(raftcmd.ID(result.GetId())) })
	if call.State != fsm.Delayed || call.RetainResponse { // only an attempt in progress can store its response
		return
	}
	command, _ := d.PrepareReport(Report{ID: call.ID, Function: call.Function, Status: result.GetStatus()})
	if _, isSuccess := command.(raftcmd.KindCommand); !isSuccess {
		return
	}
	if _, _, err := d.config.Raft.Propose(ctx, []raftcmd.Command{command}); err != nil {
		d.log.Debug("late success not recorded", "fn", call.Function, "id", call.ID.String(), "err", err)
	}
}
