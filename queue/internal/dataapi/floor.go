package dataapi

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// pendingFloor returns the node's sequence floor if the state is still below it, and otherwise 0.
func (s *Service) pendingFloor() uint64 {
	floor := s.node.SequenceFloor()
	if floor == 0 {
		return 0
	}
	s.node.View(func(m *fsm.Machine) {
		if m.Sequence() >= floor {
			floor = 0
		}
	})
	return floor
}

// raiseSequence commits the node's sequence floor to the state, once every member can apply it. Writes carry
// the floor until then, but the next leader may be a node that was added after the restore and has none.
func (s *Service) raiseSequence(ctx context.Context) {
	for floor := s.pendingFloor(); floor != 0; floor = s.pendingFloor() {
		if s.allNodesSupport(datafsm.Version2) {
			_, err := s.proposeCommands(ctx, time.Now(), []*wire.DataCommand{{SequenceFloor: floor}})
			if err == nil {
				s.log.Info("ETags continue from a higher number after a restore or recovery", "floor", floor)
				return
			}
			s.log.Debug("raising the sequence of ETags failed, retrying", "err", err)
		}
		if !notify.Pause(ctx, retryInterval) {
			return
		}
	}
}
