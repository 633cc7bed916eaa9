package stream

import "github.com/slimfaas/slimfaas/queue/internal/fsm"

// deliveryKey returns the ordering key of the calls that deliver m. It differs between streams, and from that of async
// calls. It is the same after a replay, whose deliveries thus wait for an attempt that is still in progress.
func (s *Stream) deliveryKey(m message) uint64 {
	if m.orderingKey == 0 {
		return 0
	}
	return max(1, m.orderingKey^(s.id<<8)) // the lowest bits tell the kinds of caller apart
}

// blockedDeliveries counts the deliveries of a subscription that wait for their ordering keys.
type blockedDeliveries struct {
	total  int
	queued int // the part of total in the state fsm.Queued
	byKey  map[uint64]int
}

func (b *blockedDeliveries) count(d *delivery, delta int) {
	b.total += delta
	if d.state == fsm.Queued {
		b.queued += delta
	}
	if b.byKey == nil {
		b.byKey = map[uint64]int{}
	}
	b.byKey[d.orderingKey] += delta
	if b.byKey[d.orderingKey] == 0 {
		delete(b.byKey, d.orderingKey)
	}
}

// largestKey returns the key that has the most blocked deliveries.
func (b *blockedDeliveries) largestKey() (largest uint64) {
	largestCount := 0
	for key, count := range b.byKey {
		if count > largestCount || (count == largestCount && key < largest) {
			largest = key
			largestCount = count
		}
	}
	return largest
}

// KeysFillingWindows returns the ordering key with the most blocked deliveries, for each subscription of the function
// whose next messages wait because of MaxBlockedDeliveries. s may be nil.
func (s *State) KeysFillingWindows(function string) (keys []uint64) {
	if s == nil {
		return nil
	}
	for _, stream := range s.all {
		if sub, _ := stream.findSubscription(function); sub != nil && stream.overflow(sub).BehindKeys > 0 {
			keys = append(keys, sub.blocked.largestKey())
		}
	}
	return keys
}
