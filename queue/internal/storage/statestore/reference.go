package statestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// A payload is on disk in the Raft log before anything is applied. So the state's file does not store it a second time:
// as long as the log has the payload, the file holds a reference to it (ADR 32).
//
// References have a bucket of their own. Each value of it holds up to 128, in the order of their sequence numbers, which is also
// the order of the log. A reference is: sequence number (8 bytes), index of the log entry (8), offset in the entry's data (4),
// length (4), and the checksum that the payload would have in the file (4). A checksum over all references ends the
// value. Numbers are big endian.
//
// Two operations move payloads from the log into the file: Forget, before the log is cut, and Snapshot, before the file
// is copied.

// Log is where payloads are read to which the file only refers. Its methods may be called from any goroutine.
type Log interface {
	// ReadData fills part with an entry's data, beginning at offset. It returns ErrCut if the log does not have the
	// entry.
	ReadData(index uint64, offset uint32, part []byte) error
	// Bounds are the indices of the first and the last entry, or 0 and 0 if there is none.
	Bounds() (first, last uint64)
}

// ErrCut is the answer of a log that does not have an entry.
var ErrCut = errors.New("the log does not have this entry")

const (
	referenceSize = 28
	// referencesTogether is how many references one value holds.
	referencesTogether = 128
	// fewestReferred is the shortest payload that is worth a reference, in bytes.
	fewestReferred = 128
	// movedAtOnce is how much one transaction moves from the log into the file, in bytes.
	movedAtOnce = 4 << 20
	// sumReferences stands for the bucket in the checksums of its values.
	sumReferences fsm.Bucket = 250
)

var bucketReferences = []byte("references")

type reference struct {
	seq, index uint64
	offset     uint32
	length     uint32 // in bytes
	sum        uint32
}

// refers says whether values of this family may stay in the log.
func (f family) refers() bool { return f.bucket == fsm.BucketPayload }

func appendReference(to []byte, r reference) []byte {
	to = binary.BigEndian.AppendUint64(to, r.seq)
	to = binary.BigEndian.AppendUint64(to, r.index)
	to = binary.BigEndian.AppendUint32(to, r.offset)
	to = binary.BigEndian.AppendUint32(to, r.length)
	return binary.BigEndian.AppendUint32(to, r.sum)
}

// references is one value of the bucket, as it lies in the file.
type references []byte

// readReferences checks a value and returns its references.
func readReferences(key, sealed []byte) (references, error) {
	list, err := checkSum(sumReferences, key, sealed)
	if err == nil && (len(list) == 0 || len(list)%referenceSize != 0) {
		err = fmt.Errorf("references of %d bytes at %x: %w", len(list), key, ErrDamaged)
	}
	return references(list), err
}

func (r references) len() int { return len(r) / referenceSize }

func (r references) at(i int) reference {
	b := r[i*referenceSize:]
	return reference{
		seq: binary.BigEndian.Uint64(b), index: binary.BigEndian.Uint64(b[8:]), offset: binary.BigEndian.Uint32(b[16:]),
		length: binary.BigEndian.Uint32(b[20:]), sum: binary.BigEndian.Uint32(b[24:]),
	}
}

func (r references) last() reference { return r.at(r.len() - 1) }

func (r references) find(seq uint64) (i int, ok bool) {
	return findSeq(r.len(), seq, func(i int) uint64 { return r.at(i).seq })
}

// seekReferences returns the value in whose range the sequence number lies. The key is nil if there is none.
func seekReferences(c *bbolt.Cursor, seq uint64) (key []byte, list references, err error) {
	key, sealed := seekUpTo(c, seq)
	if key == nil {
		return nil, nil, nil
	}
	list, err = readReferences(key, sealed)
	return key, list, err
}

// referenceTo returns the reference to a sequence number. ok is false if there is none.
func referenceTo(tx *bbolt.Tx, key []byte) (r reference, ok bool, err error) {
	if len(key) != numberSize { // a part of a body
		return reference{}, false, nil
	}
	seq := binary.BigEndian.Uint64(key)
	_, list, err := seekReferences(tx.Bucket(bucketReferences).Cursor(), seq)
	if err != nil {
		return reference{}, false, err
	}
	i, ok := list.find(seq)
	if !ok {
		return reference{}, false, nil
	}
	return list.at(i), true, nil
}

// lastReference returns the newest reference, or the zero value if there is none.
func lastReference(tx *bbolt.Tx) (reference, error) {
	key, sealed := tx.Bucket(bucketReferences).Cursor().Last()
	if key == nil {
		return reference{}, nil
	}
	list, err := readReferences(key, sealed)
	if err != nil {
		return reference{}, err
	}
	return list.last(), nil
}

// refer writes references to values. The values are in the order of their sequence numbers, and behind all sequence numbers that are there
// already.
func (w *writing) refer(values []seqValue) error {
	b := w.tx.Bucket(bucketReferences)
	b.FillPercent = fillPercent
	for len(values) > 0 {
		n := min(len(values), referencesTogether)
		list := w.arena.take(n*referenceSize + sumSize)
		var seq [numberSize]byte
		for _, p := range values[:n] {
			binary.BigEndian.PutUint64(seq[:], p.seq)
			list = appendReference(list, reference{
				seq: p.seq, index: p.source.Index, offset: p.source.Offset, length: uint32(len(p.value)),
				sum: sum(fsm.BucketPayload, seq[:], p.value),
			})
			w.referred += int64(len(p.value))
		}
		if err := w.putReferences(b, seqKey(values[0].seq), list); err != nil {
			return err
		}
		values = values[n:]
	}
	return nil
}

func (w *writing) putReferences(b *bbolt.Bucket, key, list []byte) error {
	sealed := binary.BigEndian.AppendUint32(list, sum(sumReferences, key, list))
	if err := b.Put(key, sealed); err != nil {
		return fmt.Errorf("writing references at %x: %w", key, err)
	}
	return nil
}

// unrefer removes the references to sequence numbers, which are in order. left are the sequence numbers that have no reference.
func (w *writing) unrefer(seqs []uint64) (left []uint64, err error) {
	b := w.tx.Bucket(bucketReferences)
	cursor := b.Cursor()
	var changed []named // all changes are found before one is written, as with removal
	for len(seqs) > 0 {
		key, list, err := seekReferences(cursor, seqs[0])
		if err != nil {
			return nil, err
		}
		if key == nil || list.last().seq < seqs[0] {
			left, seqs = append(left, seqs[0]), seqs[1:]
			continue
		}
		kept := w.arena.take(len(list) + sumSize)
		had := 0
		for i := range list.len() {
			r := list.at(i)
			for len(seqs) > 0 && seqs[0] < r.seq {
				left, seqs = append(left, seqs[0]), seqs[1:]
			}
			if len(seqs) > 0 && seqs[0] == r.seq {
				seqs = seqs[1:]
				w.referred -= int64(r.length)
				had++
				continue
			}
			kept = append(kept, list[i*referenceSize:(i+1)*referenceSize]...)
		}
		if had > 0 {
			changed = append(changed, named{bytes.Clone(key), kept})
		}
	}
	for _, n := range changed {
		if len(n.value) == 0 {
			err = b.Delete(n.key)
		} else {
			err = w.putReferences(b, n.key, n.value)
		}
		if err != nil {
			return nil, fmt.Errorf("taking references away at %x: %w", n.key, err)
		}
	}
	return left, nil
}

// mayRefer returns an index: a transaction that begins now may refer only to entries above it.
func (s *Store) mayRefer() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.log == nil || s.whole > 0 {
		return none
	}
	return s.forgotten
}

// InLog is the size of all payloads to which the file only refers, in bytes.
func (s *Store) InLog() int64 { return s.referred.Load() }

// Referenced returns the first log entry that is still needed, and how many bytes of the log are needed. 0, 0: none.
func (s *Store) Referenced() (first uint64, size int64, err error) {
	s.files.RLock()
	defer s.files.RUnlock()
	defer caught(&err)
	err = s.db.View(func(tx *bbolt.Tx) error {
		key, sealed := tx.Bucket(bucketReferences).Cursor().First()
		if key == nil {
			return nil
		}
		list, err := readReferences(key, sealed)
		if err != nil {
			return err
		}
		first, size = list.at(0).index, s.referred.Load()
		return nil
	})
	if err != nil {
		return 0, 0, fmt.Errorf("looking for the oldest reference: %w", err)
	}
	return first, size, nil
}

// checkReferences counts the references, and checks that the log has the entries they point to.
func (s *Store) checkReferences() (err error) {
	defer caught(&err)
	var size int64
	var first, last uint64
	err = s.db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket(bucketReferences).ForEach(func(key, sealed []byte) error {
			list, err := readReferences(key, sealed)
			if err != nil {
				return err
			}
			if first == 0 {
				first = list.at(0).index
			}
			last = list.last().index
			for i := range list.len() {
				size += int64(list.at(i).length)
			}
			return nil
		})
	})
	if err != nil {
		return fmt.Errorf("reading the references: %w", err)
	}
	s.referred.Store(size)
	if first == 0 {
		return nil
	}
	var from, to uint64
	if s.log != nil {
		from, to = s.log.Bounds()
	}
	if from == 0 || first < from || last > to {
		return fmt.Errorf("payloads are in entries %d to %d of the log, which has %d to %d: %w", first, last, from, to, ErrLost)
	}
	return nil
}

// Forget moves the payloads of all entries up to this one into the file. When it returns nil, the log may be cut behind
// that entry. The rest of these entries must be in the file already (Flush).
func (s *Store) Forget(upTo uint64) error {
	s.mu.Lock()
	s.forgotten = max(s.forgotten, upTo) // holds for the transactions that begin from now on
	s.mu.Unlock()
	return s.moveAll(upTo)
}

func (s *Store) moveAll(upTo uint64) error {
	for {
		more, err := s.move(upTo)
		if err != nil {
			return fmt.Errorf("bringing payloads of the log up to %d into the state: %w", upTo, err)
		}
		if !more {
			return nil
		}
	}
}

// move moves some payloads of entries up to this one into the file. more says that there may be others.
func (s *Store) move(upTo uint64) (more bool, err error) {
	s.files.RLock()
	defer s.files.RUnlock()
	defer caught(&err)
	w := writing{arena: &arena{}}
	err = s.db.Update(func(tx *bbolt.Tx) error {
		w.tx, w.referred, more = tx, 0, false
		var keys [][]byte
		var values []seqValue
		size := 0
		b := tx.Bucket(bucketReferences)
		c := b.Cursor()
		for key, sealed := c.First(); key != nil; key, sealed = c.Next() {
			list, err := readReferences(key, sealed)
			if err != nil {
				return err
			}
			if list.at(0).index > upTo {
				break
			}
			if size >= movedAtOnce {
				more = true
				break
			}
			for i := range list.len() {
				r := list.at(i)
				value := w.arena.take(int(r.length))[:r.length]
				if err := s.inLog(r, value); err != nil {
					return err
				}
				values = append(values, seqValue{seq: r.seq, value: value})
				size += len(value)
			}
			keys = append(keys, bytes.Clone(key))
		}
		for _, key := range keys {
			if err := b.Delete(key); err != nil {
				return fmt.Errorf("taking references away at %x: %w", key, err)
			}
		}
		w.referred = -int64(size)
		return w.writePayloads(values)
	})
	if err == nil {
		s.referred.Add(w.referred)
	}
	return more, err
}

// inLog reads the payload to which a reference points, and checks it. value must have the payload's length.
func (s *Store) inLog(r reference, value []byte) error {
	if s.log == nil {
		return ErrCut
	}
	if err := s.log.ReadData(r.index, r.offset, value); err != nil {
		return err
	}
	if sum(fsm.BucketPayload, seqKey(r.seq), value) != r.sum {
		return fmt.Errorf("checking the payload at %d in entry %d of the log: %w", r.seq, r.index, ErrDamaged)
	}
	return nil
}

// writePayloads writes payloads from the log into the file. They are in the order of their sequence numbers.
// Blocks never overlap, so payloads between which others lie become single values.
func (w *writing) writePayloads(values []seqValue) error {
	blocks := w.tx.Bucket(payloads.blocks)
	var small, alone []seqValue
	for len(values) > 0 {
		n, size := 0, 0
		for n < len(values) && size < blockBytes && len(values[n].value) <= largest {
			size += blockEntry + len(values[n].value) + sumSize
			n++
		}
		if n == 0 {
			alone, values = append(alone, values[0]), values[1:]
			continue
		}
		free, err := payloads.between(blocks, values[0].seq, values[n-1].seq)
		if err != nil {
			return err
		}
		if free {
			small = append(small, values[:n]...)
		} else {
			alone = append(alone, values[:n]...)
		}
		if err := w.bring(payloads, small, alone); err != nil {
			return err
		}
		small, alone, values = small[:0], alone[:0], values[n:]
	}
	return w.bring(payloads, nil, alone)
}

// between says whether a block has a sequence number between first and last.
func (f family) between(blocks *bbolt.Bucket, first, last uint64) (bool, error) {
	c := blocks.Cursor()
	b, _, _, err := f.blockOf(c, first)
	if err != nil {
		return false, err
	}
	if b.key != nil && b.last() >= first && bytes.Compare(b.key, seqKey(first)) <= 0 {
		return false, nil
	}
	next, _ := c.Seek(seqKey(first))
	return next == nil || binary.BigEndian.Uint64(next) > last, nil
}
