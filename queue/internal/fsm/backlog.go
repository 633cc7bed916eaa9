package fsm

import (
	"iter"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// backlog is a compact store, in order of acceptance, for calls that have not changed since they were
// accepted. A million such calls must fit in memory, so each takes only 40 bytes in a chunk, which the
// garbage collector does not scan, and about 13 bytes in the index. A call that changes moves to
// Machine.calls permanently.
//
// The position of a call is its chunk number times chunkSize plus its offset in the chunk.
type backlog struct {
	index      idTable
	chunks     []*chunk // indexed by chunk number; nil if the number is free
	freeChunks []uint32 // numbers of the nil chunks
	chunkOrder []uint32 // numbers of the chunks in use, oldest first; the last is being filled
	size       int
	lastSeq    uint64 // highest sequence number ever added
}

const chunkSize = 512

type chunk struct {
	calls     [chunkSize]compactCall
	added     int // number of calls ever added to the chunk
	remaining int // number of calls not yet removed
}

// compactCall is the pointer-free form of a call in the backlog. seq is 0 once the call is removed.
type compactCall struct {
	id         raftcmd.ID
	seq        uint64
	enqueuedMs int64
	function   uint32 // index into Machine.functionsByNumber
	size       uint32 // payload size, combined with externalBit
}

// externalBit is set in compactCall.size for a call from an external caller. No payload is large enough to
// need this bit.
const externalBit = 1 << 31

func (c *compactCall) isExternal() bool { return c.size&externalBit != 0 }

func (b *backlog) callAt(position uint32) *compactCall {
	return &b.chunks[position/chunkSize].calls[position%chunkSize]
}

func (b *backlog) find(id raftcmd.ID) (position uint32, ok bool) {
	return b.index.find(id, func(p uint32) bool { return b.callAt(p).id == id })
}

// add appends a call, which must be newer than all earlier calls.
func (b *backlog) add(p compactCall) {
	var c *chunk
	if n := len(b.chunkOrder); n > 0 {
		c = b.chunks[b.chunkOrder[n-1]]
	}
	if c == nil || c.added == chunkSize {
		c = b.addChunk()
	}
	position := b.chunkOrder[len(b.chunkOrder)-1]*chunkSize + uint32(c.added)
	c.calls[c.added] = p
	c.added++
	c.remaining++
	b.size++
	b.lastSeq = p.seq
	b.index.add(p.id, position)
}

func (b *backlog) addChunk() *chunk {
	c := new(chunk)
	if n := len(b.freeChunks); n > 0 {
		number := b.freeChunks[n-1]
		b.freeChunks = b.freeChunks[:n-1]
		b.chunks[number] = c
		b.chunkOrder = append(b.chunkOrder, number)
		return c
	}
	b.chunkOrder = append(b.chunkOrder, uint32(len(b.chunks)))
	b.chunks = append(b.chunks, c)
	return c
}

// remove removes the call at a position. A chunk is freed with its last call.
func (b *backlog) remove(position uint32) compactCall {
	p := *b.callAt(position)
	*b.callAt(position) = compactCall{}
	b.index.remove(p.id, position)
	b.size--
	number := position / chunkSize
	c := b.chunks[number]
	c.remaining--
	if c.remaining > 0 {
		return p
	}
	// Free the empty chunk unless it is still being filled. It is usually the oldest, so the search is short.
	if i := slices.Index(b.chunkOrder, number); c.added == chunkSize || i < len(b.chunkOrder)-1 {
		b.chunkOrder = slices.Delete(b.chunkOrder, i, i+1)
		b.chunks[number] = nil
		b.freeChunks = append(b.freeChunks, number)
	}
	return p
}

func (b *backlog) all() iter.Seq[*compactCall] {
	return func(yield func(*compactCall) bool) {
		for _, number := range b.chunkOrder {
			c := b.chunks[number]
			for i := range c.added {
				if p := &c.calls[i]; p.seq != 0 && !yield(p) {
					return
				}
			}
		}
	}
}

// hasCall reports whether a call with this ID exists, in the backlog or elsewhere.
func (m *Machine) hasCall(id raftcmd.ID) bool {
	if _, ok := m.calls[id]; ok {
		return true
	}
	_, ok := m.backlog.find(id)
	return ok
}

// findForUpdate returns a call that is about to change. It first moves the call out of the backlog if
// necessary.
func (m *Machine) findForUpdate(id raftcmd.ID) (*call, bool) {
	if c, ok := m.calls[id]; ok {
		return c, true
	}
	position, ok := m.backlog.find(id)
	if !ok {
		return nil, false
	}
	c := m.expandCall(m.backlog.remove(position))
	c.hash = recordHash(BucketCall, numberKey(c.seq), encodeCall(c))
	m.calls[id] = c
	m.unfinished.push(c)
	return c, true
}

// expandCall returns the full form of a backlog entry.
func (m *Machine) expandCall(p compactCall) *call {
	return &call{
		id: p.id, seq: p.seq, function: m.functionsByNumber[p.function], enqueuedMs: p.enqueuedMs,
		size: p.size &^ externalBit, external: p.isExternal(), state: Queued,
	}
}

// moveToBacklog moves c into the backlog if it has not changed since it was accepted. c must not be used
// afterwards, because its memory may be reused.
func (m *Machine) moveToBacklog(c *call) {
	if c.seq <= m.backlog.lastSeq || !c.isCompactable() {
		return
	}
	delete(m.calls, c.id)
	m.unfinished.remove(c)
	size := c.size
	if c.external {
		size |= externalBit
	}
	m.backlog.add(compactCall{id: c.id, seq: c.seq, enqueuedMs: c.enqueuedMs, function: c.function.number, size: size})
	if len(m.spareCalls) < maxSpareCalls {
		*c = call{}
		m.spareCalls = append(m.spareCalls, c)
	}
}

// maxSpareCalls is the number of call structs kept for reuse, about as many as one log entry accepts.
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

// isCompactable reports whether c can be stored as a compactCall without losing information.
func (c *call) isCompactable() bool {
	return c.state == Queued && c.attempt == nil && c.extras == nil && c.attempts == 0 && c.maxAttempts == 0 &&
		c.startedMs == 0 && c.nextAttemptMs == 0 &&
		c.lastStatus == 0 && c.lastError == ""
}
