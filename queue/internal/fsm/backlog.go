package fsm

import (
	"iter"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// backlog is a compact store, in order of acceptance, for calls that have not changed since they were
// accepted. A million such calls must fit in memory, so each takes only 40 bytes in a chunk, which Go's
// garbage collector does not scan, and about 13 bytes in positionByID. A call that changes moves to
// Machine.callsOutsideBacklog permanently.
//
// The position of a call is its chunk number times callsPerChunk plus its offset in the chunk.
type backlog struct {
	positionByID idTable
	chunks       []*chunk // indexed by chunk number; nil if the number is free
	freeChunks   []uint32 // numbers of the nil chunks
	chunkOrder   []uint32 // numbers of the chunks in use, oldest first; the last is being filled
	callCount    int
	lastSeq      uint64 // highest sequence number ever added
}

const callsPerChunk = 512

// chunk is the backlog's unit of allocation. It is filled from the start, and the element of a removed call
// is not reused.
type chunk struct {
	// orderingKeys is nil until a call has a key. It comes first, so that the garbage collector scans nothing else.
	orderingKeys   *[callsPerChunk]uint64
	calls          [callsPerChunk]compactCall
	addedCount     int // number of calls ever added to the chunk
	remainingCount int // number of calls not yet removed
}

// compactCall is the pointer-free form of a call in the backlog. seq is the sequence number that the call got
// when it was accepted, or 0 once the call is removed.
type compactCall struct {
	id                 raftcmd.ID
	seq                uint64
	enqueuedAtMs       int64
	functionNumber     uint32 // index into Machine.functionsByNumber
	sizeAndExternalBit uint32 // payload size, combined with externalBit
}

// externalBit is set in compactCall.sizeAndExternalBit for a call from an external caller without an API key.
// No payload is large enough to need this bit.
const externalBit = 1 << 31

func (c *compactCall) isExternal() bool { return c.sizeAndExternalBit&externalBit != 0 }

func (b *backlog) callAt(position uint32) *compactCall {
	return &b.chunks[position/callsPerChunk].calls[position%callsPerChunk]
}

func (b *backlog) orderingKeyAt(position uint32) uint64 {
	return b.chunks[position/callsPerChunk].orderingKeyAt(int(position % callsPerChunk))
}

func (c *chunk) orderingKeyAt(offset int) uint64 {
	if c.orderingKeys == nil {
		return 0
	}
	return c.orderingKeys[offset]
}

func (b *backlog) find(id raftcmd.ID) (position uint32, ok bool) {
	// The table does not store whole IDs, so the callback confirms each candidate position.
	return b.positionByID.find(id, func(candidate uint32) bool { return b.callAt(candidate).id == id })
}

// add appends a call, which must be newer than all earlier calls.
func (b *backlog) add(compact compactCall, orderingKey uint64) {
	var c *chunk
	if n := len(b.chunkOrder); n > 0 {
		c = b.chunks[b.chunkOrder[n-1]]
	}
	if c == nil || c.addedCount == callsPerChunk {
		c = b.addChunk()
	}
	position := b.chunkOrder[len(b.chunkOrder)-1]*callsPerChunk + uint32(c.addedCount)
	c.calls[c.addedCount] = compact
	if orderingKey != 0 {
		if c.orderingKeys == nil {
			c.orderingKeys = new([callsPerChunk]uint64)
		}
		c.orderingKeys[c.addedCount] = orderingKey
	}
	c.addedCount++
	c.remainingCount++
	b.callCount++
	b.lastSeq = compact.seq
	b.positionByID.add(compact.id, position)
}

func (b *backlog) addChunk() *chunk {
	c := new(chunk)
	if n := len(b.freeChunks); n > 0 {
		chunkNumber := b.freeChunks[n-1]
		b.freeChunks = b.freeChunks[:n-1]
		b.chunks[chunkNumber] = c
		b.chunkOrder = append(b.chunkOrder, chunkNumber)
		return c
	}
	b.chunkOrder = append(b.chunkOrder, uint32(len(b.chunks)))
	b.chunks = append(b.chunks, c)
	return c
}

// remove removes the call at a position. A chunk is freed with its last call.
func (b *backlog) remove(position uint32) compactCall {
	removed := *b.callAt(position)
	*b.callAt(position) = compactCall{}
	b.positionByID.remove(removed.id, position)
	b.callCount--
	chunkNumber := position / callsPerChunk
	c := b.chunks[chunkNumber]
	c.remainingCount--
	if c.remainingCount > 0 {
		return removed
	}
	// Free the empty chunk unless it is still being filled. It is usually the oldest, so the search is short.
	if i := slices.Index(b.chunkOrder, chunkNumber); c.addedCount == callsPerChunk || i < len(b.chunkOrder)-1 {
		b.chunkOrder = slices.Delete(b.chunkOrder, i, i+1)
		b.chunks[chunkNumber] = nil
		b.freeChunks = append(b.freeChunks, chunkNumber)
	}
	return removed
}

// all yields the calls and their ordering keys in order of acceptance.
func (b *backlog) all() iter.Seq2[*compactCall, uint64] {
	return func(yield func(*compactCall, uint64) bool) {
		for _, chunkNumber := range b.chunkOrder {
			c := b.chunks[chunkNumber]
			for i := range c.addedCount {
				if compact := &c.calls[i]; compact.seq != 0 && !yield(compact, c.orderingKeyAt(i)) {
					return
				}
			}
		}
	}
}

// hasCall reports whether a call with this ID exists, in the backlog or elsewhere.
func (m *Machine) hasCall(id raftcmd.ID) bool {
	if _, ok := m.callsOutsideBacklog[id]; ok {
		return true
	}
	_, ok := m.backlog.find(id)
	return ok
}

// loadForUpdate returns a call that is about to change. It first moves the call out of the backlog if
// necessary.
func (m *Machine) loadForUpdate(id raftcmd.ID) (*call, bool) {
	if c, ok := m.callsOutsideBacklog[id]; ok {
		return c, true
	}
	position, ok := m.backlog.find(id)
	if !ok {
		return nil, false
	}
	orderingKey := m.backlog.orderingKeyAt(position)
	c := m.expandCall(m.backlog.remove(position), orderingKey)
	// Outside the backlog, a call remembers the hash of its stored record, to subtract it from the state hash
	// (Machine.Hash) when the record changes.
	c.storedHash = recordHash(BucketCall, numberKey(c.seq), encodeCall(c))
	m.callsOutsideBacklog[id] = c
	m.unfinishedOutsideBacklog.pushBack(c)
	return c, true
}

// expandCall returns the full form of a backlog entry.
func (m *Machine) expandCall(compact compactCall, orderingKey uint64) *call {
	return &call{
		id:           compact.id,
		seq:          compact.seq,
		function:     m.functionsByNumber[compact.functionNumber],
		enqueuedAtMs: compact.enqueuedAtMs,
		orderingKey:  orderingKey,
		payloadSize:  compact.sizeAndExternalBit &^ externalBit,
		isExternal:   compact.isExternal(),
		state:        Queued,
	}
}

// moveToBacklog moves c into the backlog if it has not changed since it was accepted. The caller must not use
// c afterwards, because its memory may be reused.
func (m *Machine) moveToBacklog(c *call) {
	// The backlog is ordered by sequence number and only appends, so an older call cannot enter or return to
	// it.
	if c.seq <= m.backlog.lastSeq || !c.fitsCompactCall() {
		return
	}
	delete(m.callsOutsideBacklog, c.id)
	m.unfinishedOutsideBacklog.remove(c)
	size := c.payloadSize
	if c.isExternal {
		size |= externalBit
	}
	m.backlog.add(compactCall{
		id:                 c.id,
		seq:                c.seq,
		enqueuedAtMs:       c.enqueuedAtMs,
		functionNumber:     c.function.number,
		sizeAndExternalBit: size,
	}, c.orderingKey)
	if len(m.spareCalls) < maxSpareCalls {
		*c = call{}
		m.spareCalls = append(m.spareCalls, c)
	}
}

// maxSpareCalls is the number of call structs kept for reuse. It is about the number of calls that one log
// entry can add.
const maxSpareCalls = 512

// allocCall returns a zeroed call. It reuses the memory of a call that moved to the backlog if possible.
func (m *Machine) allocCall() *call {
	n := len(m.spareCalls)
	if n == 0 {
		return &call{}
	}
	c := m.spareCalls[n-1]
	m.spareCalls = m.spareCalls[:n-1]
	return c
}

// fitsCompactCall reports whether c can be stored as a compactCall without losing information.
func (c *call) fitsCompactCall() bool {
	return c.state == Queued && c.attempt == nil && c.extras == nil && c.attemptCount == 0 && c.maxAttempts == 0 &&
		c.startedAtMs == 0 && c.nextAttemptAtMs == 0 &&
		c.lastStatus == 0 && c.lastError == ""
}
