package dataapi

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// uncommittedSequenceFloor returns this node's sequence floor, or 0 if it has none or the replicated state
// has already reached it.
//
// ETags come from a counter in the replicated state, the sequence. A restore from a backup sets the counter
// back, so the restored node gets a floor: a minimum for the counter that keeps ETags from being issued
// twice.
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

// commitSequenceFloor proposes a command that raises the replicated counter to the node's sequence floor. It
// retries until it succeeds or ctx ends. Each write carries the floor as well, but that is not enough: if no write
// happens, the next leader may be a node that was added after the restore and does not know the floor.
func (s *Service) commitSequenceFloor(ctx context.Context) {
	for floor := s.uncommittedSequenceFloor(); floor != 0; floor = s.uncommittedSequenceFloor() {
		_, err := s.proposeCommands(ctx, time.Now(), []*wire.DataCommand{{SequenceFloor: floor}})
		if err == nil {
			s.log.Info("ETags continue from a higher number after a restore or recovery", "floor", floor)
			return
		}
		s.log.Debug("raising the sequence of ETags failed, retrying", "err", err)
		if !notify.Sleep(ctx, retryInterval) {
			return
		}
	}
}
