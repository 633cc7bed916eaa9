package dataapi

import (
	"time"

	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// nearlyFullPercent is the usage from which the store is reported as nearly full, before any write is
	// refused.
	nearlyFullPercent = 95
	// refusalReportPeriod is how long the store is reported as full after a refused write, unless that write
	// would fit by then.
	refusalReportPeriod = time.Minute
)

// refusedWrite is a write that only an emptier store would have accepted.
type refusedWrite struct {
	at    time.Time
	bytes uint64
}

// FullStore describes the store if it is full or nearly full, and otherwise returns nil.
func (s *Service) FullStore(now time.Time) *wire.FullDataStore {
	var used uint64
	s.viewState(func(state *datafsm.State) { used = state.UsedBytes() })
	if used == 0 { // an empty store is not full, even if its capacity is 0
		return nil
	}
	capacity, needed := s.capacity(used), datafsm.ChargedBytes(0)
	if last := s.lastRefused.Load(); last != nil && now.Sub(last.at) < refusalReportPeriod {
		needed = last.bytes
	}
	refusing := used+needed > capacity
	if !refusing && used < capacity/100*nearlyFullPercent {
		return nil
	}
	return &wire.FullDataStore{CapacityBytes: capacity, LimitedByDisk: capacity < s.limits.Bytes, Refusing: refusing}
}
