package dispatch

import (
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// omit replaces each answer for which there is no room with the reason. The calls still end as they
// would have: a caller can only be refused before the accept, when the size of the answer is
// unknown.
func (d *Dispatcher) omit(commands []raftcmd.Command) {
	var bytes uint64 // size of the answers so far, which the machine does not count yet
	for i, c := range commands {
		f, ok := c.(raftcmd.Finish)
		if !ok || len(f.Answer) == 0 || d.config.NoRoom == nil {
			continue
		}
		bytes += uint64(len(f.Answer))
		var why string
		d.config.Log.View(func(m *fsm.Machine) {
			if call, known := m.Call(f.ID); known {
				why = d.config.NoRoom(m, call, bytes)
			}
		})
		if why != "" {
			bytes -= uint64(len(f.Answer))
			f.Answer, _ = proto.Marshal(&wire.StoredAnswer{Status: f.Status, Omitted: why}) // fails for invalid UTF-8 only
			commands[i] = f
		}
	}
}
