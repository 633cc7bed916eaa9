package fsm

import (
	"hash/maphash"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// numShards is the number of shards in an idTable. Shards grow independently, so that applying a Raft log
// entry is never held up by rehashing the whole table.
const numShards = 256

// idTable is an open-addressing hash table that maps a call ID to a position in the backlog, the compact
// store of calls that have not changed since they were accepted. Each slot is one uint64 that holds the
// position and a tag, which is 32 bits of the ID's hash, so the garbage collector has nothing to scan. The
// IDs themselves are stored only in the backlog.
type idTable struct {
	seed   maphash.Seed // random; Machine's results do not depend on it
	shards [numShards]shard
}

type shard struct {
	slots     []uint64 // tag<<32 | position+1, or 0 if empty; never completely full
	usedSlots int
}

func newIDTable() idTable { return idTable{seed: maphash.MakeSeed()} }

// shardAndTag splits the hash of id: its top 8 bits select the shard, and its low 32 bits are the tag. The
// tag also determines the slot at which probing starts.
func (t *idTable) shardAndTag(id raftcmd.ID) (s *shard, tag uint32) {
	h := maphash.Bytes(t.seed, id[:])
	return &t.shards[h>>56], uint32(h)
}

func packSlot(tag, position uint32) uint64 { return uint64(tag)<<32 | uint64(position+1) }

// mask returns the bit mask that wraps an index around the slots, whose number is a power of two.
func (s *shard) mask() uint32 { return uint32(len(s.slots) - 1) }

// find returns the position of id. matches must report whether a candidate position holds id.
func (t *idTable) find(id raftcmd.ID, matches func(position uint32) bool) (position uint32, ok bool) {
	s, tag := t.shardAndTag(id)
	if s.usedSlots == 0 {
		return 0, false
	}
	for i := tag & s.mask(); s.slots[i] != 0; i = (i + 1) & s.mask() {
		if uint32(s.slots[i]>>32) == tag && matches(uint32(s.slots[i])-1) {
			return uint32(s.slots[i]) - 1, true
		}
	}
	return 0, false
}

// add inserts an id that is not in the table.
func (t *idTable) add(id raftcmd.ID, position uint32) {
	s, tag := t.shardAndTag(id)
	// Grow the shard when it would be more than three quarters full.
	if (s.usedSlots+1)*4 > len(s.slots)*3 {
		s.resize(max(8, 2*len(s.slots)))
	}
	s.put(packSlot(tag, position))
	s.usedSlots++
}

func (s *shard) resize(size int) {
	oldSlots := s.slots
	s.slots = make([]uint64, size)
	for _, slot := range oldSlots {
		if slot != 0 {
			s.put(slot)
		}
	}
}

func (s *shard) put(slot uint64) {
	i := uint32(slot>>32) & s.mask()
	for s.slots[i] != 0 {
		i = (i + 1) & s.mask()
	}
	s.slots[i] = slot
}

// remove deletes id, which must be in the table with the given position. It shifts later slots back to close
// the gap.
func (t *idTable) remove(id raftcmd.ID, position uint32) {
	s, tag := t.shardAndTag(id)
	mask := s.mask()
	gap := tag & mask
	for s.slots[gap] != packSlot(tag, position) {
		gap = (gap + 1) & mask
	}
	for i := (gap + 1) & mask; s.slots[i] != 0; i = (i + 1) & mask {
		// Move the slot only if the gap lies on its probe path, from idealIndex to i.
		if idealIndex := uint32(s.slots[i]>>32) & mask; (i-idealIndex)&mask >= (i-gap)&mask {
			s.slots[gap] = s.slots[i]
			gap = i
		}
	}
	s.slots[gap] = 0
	s.usedSlots--
	// Shrink the shard when it is less than one eighth full.
	if len(s.slots) > 8 && s.usedSlots*8 < len(s.slots) {
		s.resize(len(s.slots) / 2)
	}
}
