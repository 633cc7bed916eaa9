package fsm

import (
	"iter"
	"slices"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// backlog holds the calls that were accepted and not touched since, in order of acceptance. A
// million must fit in memory. So each call takes 40 bytes in a chunk, which the garbage collector
// does not scan, and about 13 in the table. A touched call moves to Machine.calls for good.
type backlog struct {
	table  table
	chunks []*chunk // by number; nil: free
	free   []uint32 // numbers of the nil chunks
	order  []uint32 // numbers of the chunks in use, oldest first; the last is being filled
	size   int
	last   uint64 // sequence of the newest call that was ever added
}

const chunkSize = 512

type chunk struct {
	calls [chunkSize]plain
	begun int // calls added so far
	left  int // calls still in the chunk
}

// plain is a call that has only been accepted. seq is 0 once the call is removed.
type plain struct {
	id       raftcmd.ID
	seq      uint64
	enqueued int64
	function uint32 // the function's number
	size     uint32 // the highest bit marks a call from outside; no payload is so large
}

const plainOutside = 1 << 31

func (p *plain) outside() bool { return p.size&plainOutside != 0 }

func (b *backlog) at(position uint32) *plain {
	return &b.chunks[position/chunkSize].calls[position%chunkSize]
}

func (b *backlog) find(id raftcmd.ID) (position uint32, ok bool) {
	return b.table.find(id, func(p uint32) bool { return b.at(p).id == id })
}

// add appends a call, which must be newer than all earlier calls.
func (b *backlog) add(p plain) {
	var c *chunk
	if n := len(b.order); n > 0 {
		c = b.chunks[b.order[n-1]]
	}
	if c == nil || c.begun == chunkSize {
		c = b.extend()
	}
	position := b.order[len(b.order)-1]*chunkSize + uint32(c.begun)
	c.calls[c.begun] = p
	c.begun++
	c.left++
	b.size++
	b.last = p.seq
	b.table.add(p.id, position)
}

func (b *backlog) extend() *chunk {
	c := new(chunk)
	if n := len(b.free); n > 0 {
		number := b.free[n-1]
		b.free = b.free[:n-1]
		b.chunks[number] = c
		b.order = append(b.order, number)
		return c
	}
	b.order = append(b.order, uint32(len(b.chunks)))
	b.chunks = append(b.chunks, c)
	return c
}

// remove removes the call at a position. A chunk is freed with its last call.
func (b *backlog) remove(position uint32) plain {
	p := *b.at(position)
	*b.at(position) = plain{}
	b.table.remove(p.id, position)
	b.size--
	number := position / chunkSize
	c := b.chunks[number]
	c.left--
	if c.left > 0 {
		return p
	}
	if i := slices.Index(b.order, number); c.begun == chunkSize || i < len(b.order)-1 { // usually the oldest chunk
		b.order = slices.Delete(b.order, i, i+1)
		b.chunks[number] = nil
		b.free = append(b.free, number)
	}
	return p
}

func (b *backlog) all() iter.Seq[*plain] {
	return func(yield func(*plain) bool) {
		for _, number := range b.order {
			c := b.chunks[number]
			for i := range c.begun {
				if p := &c.calls[i]; p.seq != 0 && !yield(p) {
					return
				}
			}
		}
	}
}

// known says whether the machine has a call, in the backlog or elsewhere.
func (m *Machine) known(id raftcmd.ID) bool {
	if _, ok := m.calls[id]; ok {
		return true
	}
	_, ok := m.backlog.find(id)
	return ok
}

// find returns a call that is about to change, and takes the call out of the backlog if necessary.
func (m *Machine) find(id raftcmd.ID) (*call, bool) {
	if c, ok := m.calls[id]; ok {
		return c, true
	}
	position, ok := m.backlog.find(id)
	if !ok {
		return nil, false
	}
	c := m.awaken(m.backlog.remove(position))
	c.sum = recordHash(BucketCall, numberKey(c.seq), encodeCall(c))
	m.calls[id] = c
	m.unfinished.push(c)
	return c, true
}

func (m *Machine) awaken(p plain) *call {
	return &call{id: p.id, seq: p.seq, function: m.numbered[p.function], enqueued: p.enqueued, size: p.size &^ plainOutside, outside: p.outside(), state: Queued}
}

// rest moves a call into the backlog if the call has only been accepted.
func (m *Machine) rest(c *call) {
	if c.seq <= m.backlog.last || !c.plain() {
		return
	}
	delete(m.calls, c.id)
	m.unfinished.remove(c)
	size := c.size
	if c.outside {
		size |= plainOutside
	}
	m.backlog.add(plain{id: c.id, seq: c.seq, enqueued: c.enqueued, function: c.function.number, size: size})
	if len(m.spare) < mostSpare {
		*c = call{}
		m.spare = append(m.spare, c)
	}
}

// mostSpare is how many call structs are kept for reuse: about as many as a log entry brings.
const mostSpare = 512

// fresh returns an empty call, reusing the memory of a call that moved to the backlog.
func (m *Machine) fresh() *call {
	n := len(m.spare)
	if n == 0 {
		return &call{}
	}
	c := m.spare[n-1]
	m.spare = m.spare[:n-1]
	return c
}

// plain says whether awaken would make the same call again.
func (c *call) plain() bool {
	return c.state == Queued && c.attempt == nil && c.extras == nil && c.attempts == 0 && c.maxAttempts == 0 && c.started == 0 && c.nextAttempt == 0 &&
		c.lastStatus == 0 && c.lastError == ""
}
