package dataapi

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// uncommittedSequenceFloor returns the node's sequence floor if the replicated state's counter is still below
// it, and otherwise 0. ETags come from that counter. A restore from a backup sets the counter back, so the
// restored node gets a floor, a minimum for the counter, that keeps ETags from being issued twice.
func (s *Service) uncommittedSequenceFloor() uint64 {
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

// commitSequenceFloor raises the replicated counter to the node's sequence floor, once every member supports
// that command. Each write carries the floor as well, but that is not enough: if no write happens, the next
// leader may be a node that was added after the restore and does not know the floor.
func (s *Service) commitSequenceFloor(ctx context.Context) {
	for floor := s.uncommittedSequenceFloor(); floor != 0; floor = s.uncommittedSequenceFloor() {
		// Version2 is the command version that introduced SequenceFloor.
		if s.allNodesSupport(datafsm.Version2) {
			_, err := s.proposeCommands(ctx, time.Now(), []*wire.DataCommand{{SequenceFloor: floor}})
			if err == nil {
				s.log.Info("ETags continue from a higher number after a restore or recovery", "floor", floor)
				return
			}
			s.log.Debug("raising the sequence of ETags failed, retrying", "err", err)
		}
		if !notify.Sleep(ctx, retryInterval) {
			return
		}
	}
}
