package dispatch

import (
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// omitResponsesOverQuota replaces each response in commands that exceeds the storage quota with a note that
// gives the reason. The calls still finish as they otherwise would, because a caller can only be rejected at
// submission, when the size of the response is not yet known.
func (d *Dispatcher) omitResponsesOverQuota(commands []raftcmd.Command) {
	var bytes uint64 // size of this batch's responses so far, which the state machine has not counted yet
	for i, c := range commands {
		f, ok := c.(raftcmd.Finish)
		if !ok || len(f.Response) == 0 || d.config.CheckResponseQuota == nil {
			continue
		}
		bytes += uint64(len(f.Response))
		var reason string
		d.config.Log.View(func(m *fsm.Machine) {
			if call, known := m.Call(f.ID); known {
				reason = d.config.CheckResponseQuota(m, call, bytes)
			}
		})
		if reason != "" {
			bytes -= uint64(len(f.Response))
			// Marshal fails only for invalid UTF-8.
			f.Response, _ = proto.Marshal(&wire.StoredAnswer{Status: f.Status, Omitted: reason})
			commands[i] = f
		}
	}
}
