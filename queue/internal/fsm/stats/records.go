package stats

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The first byte of a record's key names its table, and Load receives the tables in this order. tableMeta has
// one record, for the data that belongs to no function.
//
// A function's history is kept for each Range (the last hour and the last week) as steps, each of which holds
// the totals of one time interval. A page is a record with a fixed number of consecutive steps, followed by
// their histograms if there are any.
const (
	tableMeta byte = iota
	tableFunctions
	tablePages // the pages of Range r are in table tablePages+r
)

// recordKey is the key of a stored record. Its three fields are encoded in big-endian order.
type recordKey struct {
	table                  byte
	functionID, pageNumber uint32
}

const encodedKeyLength = 9

var errMalformedRecord = errors.New("malformed statistics record")

func (f *function) recordKey() recordKey { return recordKey{table: tableFunctions, functionID: f.id} }

func (f *function) pageKey(r Range, number int64) recordKey {
	return recordKey{table: tablePages + byte(r), functionID: f.id, pageNumber: uint32(number)}
}

// flushDirty writes or deletes each record that the current command has changed.
func (s *State) flushDirty(e *fsm.Entry) {
	for _, dirtyKey := range slices.SortedFunc(maps.Keys(s.dirty), func(a, b recordKey) int {
		return cmp.Or(cmp.Compare(a.table, b.table), cmp.Compare(a.functionID, b.functionID),
			cmp.Compare(a.pageNumber, b.pageNumber))
	}) {
		key := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32([]byte{dirtyKey.table}, dirtyKey.functionID),
			dirtyKey.pageNumber)
		if value, exists := s.encodeRecord(dirtyKey); exists {
			e.Put(key, value)
		} else {
			e.Delete(key)
		}
	}
	s.dirty = nil
}

// encodeRecord returns the current value of a record. exists is false if the record is to be deleted.
// Encoding cannot fail, because all strings were decoded from protobuf and steps have a fixed size.
func (s *State) encodeRecord(key recordKey) (value []byte, exists bool) {
	marshalOptions := proto.MarshalOptions{Deterministic: true}
	f := s.functionsByID[key.functionID]
	switch {
	case key.table == tableMeta:
		value, _ = marshalOptions.Marshal(s.meta)
		return value, !s.IsEmpty()
	case f == nil:
		return nil, false
	case key.table == tableFunctions:
		value, _ = marshalOptions.Marshal(f.StatsFunction)
		return value, true
	}
	pageRange := Range(key.table - tablePages)
	i, exists := f.findPage(pageRange, int64(key.pageNumber))
	if exists {
		value, _ = binary.Append(nil, binary.BigEndian, &f.pages[pageRange][i].steps)
		value = append(value, s.histograms[key]...)
	}
	return value, exists
}

// Load implements fsm.KindState. It restores one stored record.
func (s *State) Load(key, value []byte) error {
	if len(key) != encodedKeyLength {
		return errMalformedRecord
	}
	switch id := binary.BigEndian.Uint32(key[1:]); key[0] {
	case tableMeta:
		if proto.Unmarshal(value, s.meta) != nil || len(s.meta.GetKeptFrom()) != int(numRanges) {
			return errMalformedRecord
		}
	case tableFunctions:
		f := &function{StatsFunction: &wire.StatsFunction{}, id: id}
		// Level, the current replica count, is set while the function exists. Watched lists the time
		// intervals in which it existed, so it cannot be empty then.
		if proto.Unmarshal(value, f.StatsFunction) != nil || (f.Level != nil && len(f.Watched) == 0) {
			return errMalformedRecord
		}
		s.functions[f.GetName()], s.functionsByID[id] = f, f
	default:
		f, r, p := s.functionsByID[id], Range(key[0]-tablePages), &page{number: int64(binary.BigEndian.Uint32(key[5:]))}
		size, err := binary.Decode(value, binary.BigEndian, &p.steps)
		if err != nil || f == nil || r >= numRanges || !pageHistograms(value[size:]).isValid() {
			return errMalformedRecord
		}
		s.setHistograms(f.pageKey(r, p.number), slices.Clone(value[size:]))
		f.pages[r] = append(f.pages[r], p)
		s.pageCount++
	}
	return nil
}
