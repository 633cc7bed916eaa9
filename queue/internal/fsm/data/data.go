// Package data is the durable kind of values, counters, hashsets and files.
//
// Ids, ends and sizes are in memory, and contents are in the store. Only the text of a number is in memory, too, because
// a counter changes while a command is applied. Each command carries the leader's time, which decides what is over.
package data

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Version2 is the version of the commands that adds sequence_floor, keep_end and the encoding of files.
const Version2 = 2

// Kind is the durable kind for data. The command is a wire.DataCommand.
var Kind = fsm.Kind{
	Number: 3, Name: "data", Version: Version2, KnowsRecords: true, New: func() fsm.KindState { return &State{} },
}

// State is all data.
type State struct {
	index [tables]index
	sums  [tables]struct{ count, bytes uint64 }
	used  uint64 // of the limit, in bytes
}

// Changed tells that an item was written or deleted.
type Changed struct {
	Table wire.DataTable
	Key   string
}

// Due tells that something has to be removed at this time, in UTC milliseconds. 0: at once.
type Due int64

// change is the state while a command is applied.
type change struct {
	*State
	entry    *fsm.Entry
	now      int64
	maxBytes uint64
}

// Apply implements fsm.KindState.
func (s *State) Apply(e *fsm.Entry, body []byte) fsm.Result {
	var command wire.DataCommand
	if err := proto.Unmarshal(body, &command); err != nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "the command cannot be read"}
	}
	e.RaiseSequence(command.GetSequenceFloor())
	c := change{State: s, entry: e, now: command.GetNowUnixMs(), maxBytes: command.GetMaxBytes()}
	switch what := command.GetCommand().(type) {
	case *wire.DataCommand_Write:
		return c.write(what.Write)
	case *wire.DataCommand_Part:
		return c.part(what.Part)
	case *wire.DataCommand_DropUpload:
		return c.dropKey(uploads, string(what.DropUpload))
	case *wire.DataCommand_Expire:
		return c.expire(int(what.Expire))
	case *wire.DataCommand_Free:
		return c.dropKey(retired, seqKey(what.Free))
	}
	if command.GetSequenceFloor() != 0 {
		return fsm.Result{}
	}
	return fsm.Result{Code: fsm.Invalid, Detail: "the command is empty"}
}

// Load implements fsm.KindState.
func (s *State) Load(_, value []byte) error {
	if len(value) == 0 || value[0] == 0 || table(value[0]) >= tables {
		return errRecord
	}
	t, r := table(value[0]), record(value[1:])
	it, ok := r.item()
	if !ok || s.index[t].get(it.Key) != nil {
		return errRecord
	}
	s.remember(t, &it, r)
	return nil
}

// Expired implements fsm.KindState. The leader removes data within a second instead, and at a pace: see NextEnd.
func (*State) Expired(int64) []byte { return nil }

func seqKey(seq uint64) string { return string(binary.BigEndian.AppendUint64(nil, seq)) }

func (s *State) get(t table, key string) (Item, bool) { return s.index[t].get(key).item() }

func (s *State) remember(t table, it *Item, r record) {
	s.index[t].add(it.Key, r)
	s.sums[t].count++
	s.sums[t].bytes += it.Size
	if t != keys {
		s.used += Counts(it.Size)
	}
}

// add stores the record of an item whose key is free.
func (c change) add(t table, it *Item) {
	r := it.record()
	c.remember(t, it, r)
	c.entry.Add(stored(t, it.ETag, r))
	if it.End != 0 || t == retired {
		c.entry.Changed(Due(it.End))
	}
}

// remove removes the record of an item, and leaves the content in the store.
func (c change) remove(t table, it *Item) {
	c.index[t].remove(it.Key)
	c.sums[t].count--
	c.sums[t].bytes -= it.Size
	if t != keys {
		c.used -= Counts(it.Size)
	}
	c.entry.Remove(stored(t, it.ETag, it.record()))
}

// drop removes an item with its content. The parts of a file stay until the leader frees them, for whoever is reading.
func (c change) drop(t table, it *Item) {
	c.remove(t, it)
	switch {
	case t == files && it.Parts > 0:
		c.add(retired, &Item{Key: seqKey(it.Seq), ETag: it.Seq, Seq: it.Seq, Size: it.Size, Parts: it.Parts})
	case it.Parts > 0:
		c.entry.DeleteParts(it.Seq, it.Parts)
	case it.Seq != 0:
		c.entry.DeletePayload(it.Seq)
	}
}

func (c change) dropKey(t table, key string) fsm.Result {
	it, ok := c.get(t, key)
	if !ok {
		return fsm.Result{Code: fsm.NotFound, Detail: "it is gone already"}
	}
	c.drop(t, &it)
	return fsm.Result{}
}

// expire drops up to limit items that are over.
func (c change) expire(limit int) fsm.Result {
	for t := sets; t < tables && limit > 0; t++ {
		var over []Item
		for r := range c.index[t].endingBy(&c.now) {
			it, _ := r.item()
			over = append(over, it)
			limit -= 1 + int(it.Parts)
			if limit <= 0 {
				break
			}
		}
		for i := range over {
			c.drop(t, &over[i])
		}
	}
	return fsm.Result{More: limit <= 0}
}

// part stores one part of a file on its way in.
func (c change) part(p *wire.DataPart) fsm.Result {
	size := uint64(len(p.GetData()))
	u, begun := c.get(uploads, string(p.GetId()))
	switch {
	case size == 0 || size > wire.PartSize || p.GetEndUnixMs() <= 0:
		return fsm.Result{Code: fsm.Invalid, Detail: "part is empty or too large, or has no end"}
	case p.GetNumber() < u.Parts:
		return fsm.Result{Repeated: true}
	case p.GetNumber() > u.Parts || u.Size%wire.PartSize != 0:
		return fsm.Result{Code: fsm.Conflict, Detail: "part does not follow the last one"}
	case c.used+Counts(u.Size+size) > c.maxBytes+u.Size:
		return fsm.Result{Code: fsm.Full, Detail: NoRoom}
	}
	if begun {
		c.remove(uploads, &u)
	} else {
		seq := c.entry.Next()
		u = Item{Key: string(p.GetId()), ETag: seq, Seq: seq}
	}
	c.entry.PutPart(u.Seq, u.Parts, p.GetData())
	u.Size, u.End = u.Size+size, p.GetEndUnixMs()
	u.Parts = partsOf(u.Size)
	c.add(uploads, &u)
	return fsm.Result{}
}
