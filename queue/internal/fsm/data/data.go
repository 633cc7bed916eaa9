// Package data implements the kind (see fsm.Kind) that stores key-value data: values and counters (together
// called sets, as in the HTTP API), hashsets and files.
//
// Keys, expiry times and sizes are kept in memory, and contents are kept in the store. Values that look like
// numbers are also kept in memory, because a counter must be read while a command is applied. Each command
// carries the leader's time, which determines whether an item has expired.
package data

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Version2 is the command version that adds sequence_floor, keep_end and the encoding of files.
const Version2 = 2

// Kind registers the data state machine. Its commands are wire.DataCommand messages.
var Kind = fsm.Kind{
	Number: 3, Name: "data", Version: Version2, TracksRecords: true, New: func() fsm.KindState { return &State{} },
}

// State is the in-memory index of all stored data.
type State struct {
	index     [numTables]index
	totals    [numTables]struct{ count, bytes uint64 }
	usedBytes uint64 // bytes charged against the storage quota
}

// Changed is the notification that an item was written or deleted.
type Changed struct {
	Table wire.DataTable
	Key   string
}

// ExpiryScheduled is the notification that an item must be removed at the given time, in Unix milliseconds. 0
// means immediately.
type ExpiryScheduled int64

// applier applies one command to the State.
type applier struct {
	*State
	entry    *fsm.Entry
	nowMs    int64
	maxBytes uint64
}

// Apply implements fsm.KindState.
func (s *State) Apply(e *fsm.Entry, body []byte) fsm.Result {
	var command wire.DataCommand
	if err := proto.Unmarshal(body, &command); err != nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "the command cannot be read"}
	}
	e.RaiseSequence(command.GetSequenceFloor())
	c := applier{State: s, entry: e, nowMs: command.GetNowUnixMs(), maxBytes: command.GetMaxBytes()}
	switch op := command.GetCommand().(type) {
	case *wire.DataCommand_Write:
		return c.applyWrite(op.Write)
	case *wire.DataCommand_Part:
		return c.putPart(op.Part)
	case *wire.DataCommand_DropUpload:
		return c.dropKey(tableUploads, string(op.DropUpload))
	case *wire.DataCommand_Expire:
		return c.expireItems(int(op.Expire))
	case *wire.DataCommand_Free:
		return c.dropKey(tableRetired, seqKey(op.Free))
	}
	if command.GetSequenceFloor() != 0 {
		return fsm.Result{}
	}
	return fsm.Result{Code: fsm.Invalid, Detail: "the command is empty"}
}

// Load implements fsm.KindState.
func (s *State) Load(_, value []byte) error {
	if len(value) == 0 || value[0] == 0 || table(value[0]) >= numTables {
		return errMalformedRecord
	}
	t, r := table(value[0]), record(value[1:])
	it, ok := r.decodeItem()
	if !ok || s.index[t].get(it.Key) != nil {
		return errMalformedRecord
	}
	s.addToIndex(t, &it, r)
	return nil
}

// CleanupCommand implements fsm.KindState. It always returns nil, because the leader removes expired data
// with its own rate-limited commands, within a second of expiry (see NextExpiry).
func (*State) CleanupCommand(int64) []byte { return nil }

func seqKey(seq uint64) string { return string(binary.BigEndian.AppendUint64(nil, seq)) }

func (s *State) getItem(t table, key string) (Item, bool) { return s.index[t].get(key).decodeItem() }

func (s *State) addToIndex(t table, it *Item, r record) {
	s.index[t].add(it.Key, r)
	s.totals[t].count++
	s.totals[t].bytes += it.Size
	if t != tableIdempotencyKeys {
		s.usedBytes += ChargedBytes(it.Size)
	}
}

// addItem indexes and stores the record of an item whose key is not in use.
func (a applier) addItem(t table, it *Item) {
	r := it.encodeRecord()
	a.addToIndex(t, it, r)
	a.entry.Add(storeKeyValue(t, it.ETag, r))
	if it.ExpiresAtMs != 0 || t == tableRetired {
		a.entry.Notify(ExpiryScheduled(it.ExpiresAtMs))
	}
}

// removeItemRecord removes the record of an item, but leaves its content in the store.
func (a applier) removeItemRecord(t table, it *Item) {
	a.index[t].remove(it.Key)
	a.totals[t].count--
	a.totals[t].bytes -= it.Size
	if t != tableIdempotencyKeys {
		a.usedBytes -= ChargedBytes(it.Size)
	}
	a.entry.Remove(storeKeyValue(t, it.ETag, it.encodeRecord()))
}

// dropItem removes an item and its content. The parts of a file are moved to the retired table instead, and
// stay there until the leader frees them, because a download may still be in progress.
func (a applier) dropItem(t table, it *Item) {
	a.removeItemRecord(t, it)
	switch {
	case t == tableFiles && it.Parts > 0:
		a.addItem(tableRetired, &Item{Key: seqKey(it.Seq), ETag: it.Seq, Seq: it.Seq, Size: it.Size, Parts: it.Parts})
	case it.Parts > 0:
		a.entry.DeleteParts(it.Seq, it.Parts)
	case it.Seq != 0:
		a.entry.DeletePayload(it.Seq)
	}
}

func (a applier) dropKey(t table, key string) fsm.Result {
	it, ok := a.getItem(t, key)
	if !ok {
		return fsm.Result{Code: fsm.NotFound, Detail: "it is gone already"}
	}
	a.dropItem(t, &it)
	return fsm.Result{}
}

// expireItems drops expired items. Each item and each of its parts counts against limit.
func (a applier) expireItems(limit int) fsm.Result {
	for t := tableSets; t < numTables && limit > 0; t++ {
		var expired []Item
		for r := range a.index[t].expiringBy(&a.nowMs) {
			it, _ := r.decodeItem()
			expired = append(expired, it)
			limit -= 1 + int(it.Parts)
			if limit <= 0 {
				break
			}
		}
		for i := range expired {
			a.dropItem(t, &expired[i])
		}
	}
	return fsm.Result{More: limit <= 0}
}

// putPart stores one part of a file upload.
func (a applier) putPart(p *wire.DataPart) fsm.Result {
	size := uint64(len(p.GetData()))
	u, exists := a.getItem(tableUploads, string(p.GetId()))
	switch {
	case size == 0 || size > wire.PartSize || p.GetEndUnixMs() <= 0:
		return fsm.Result{Code: fsm.Invalid, Detail: "part is empty or too large, or has no end"}
	case p.GetNumber() < u.Parts:
		return fsm.Result{Repeated: true}
	case p.GetNumber() > u.Parts || u.Size%wire.PartSize != 0:
		return fsm.Result{Code: fsm.Conflict, Detail: "part does not follow the last one"}
	case a.usedBytes+ChargedBytes(u.Size+size) > a.maxBytes+u.Size:
		return fsm.Result{Code: fsm.Full, Detail: DetailQuotaExceeded}
	}
	if exists {
		a.removeItemRecord(tableUploads, &u)
	} else {
		seq := a.entry.NextSeq()
		u = Item{Key: string(p.GetId()), ETag: seq, Seq: seq}
	}
	a.entry.PutPart(u.Seq, u.Parts, p.GetData())
	u.Size, u.ExpiresAtMs = u.Size+size, p.GetEndUnixMs()
	u.Parts = partCount(u.Size)
	a.addItem(tableUploads, &u)
	return fsm.Result{}
}
