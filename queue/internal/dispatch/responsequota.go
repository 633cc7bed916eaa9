package dispatch

import (
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// omitResponsesOverQuota replaces each function response in commands that exceeds the storage quota with a
// note that gives the reason. The calls still finish as they otherwise would. Rejecting the call is not an
// option, because that is possible only at submission, when the size of the response is not yet known. An excerpt
// that cannot be stored is left out.
func (d *Dispatcher) omitResponsesOverQuota(commands []raftcmd.Command) {
	var batchResponseBytes uint64 // size of this batch's responses so far, which the state machine has not counted yet
	for i, c := range commands {
		finish, ok := c.(raftcmd.Finish)
		if finish.IsExcerpt {
			if d.config.CanStoreExcerpt == nil || !d.config.CanStoreExcerpt() {
				finish.Response = nil
				finish.IsExcerpt = false
				commands[i] = finish
			}
			continue
		}
		if !ok || len(finish.Response) == 0 || d.config.CheckResponseQuota == nil {
			continue
		}
		batchResponseBytes += uint64(len(finish.Response))
		var reason string
		d.config.Raft.View(func(m *fsm.Machine) {
			if call, exists := m.Call(finish.ID); exists {
				reason = d.config.CheckResponseQuota(m, call, batchResponseBytes)
			}
		})
		if reason != "" {
			batchResponseBytes -= uint64(len(finish.Response))
			// Marshal fails only for invalid UTF-8.
			finish.Response, _ = proto.Marshal(&wire.StoredAnswer{Status: finish.Status, Omitted: reason})
			commands[i] = finish
		}
	}
}
