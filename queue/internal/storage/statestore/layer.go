package statestore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"runtime/debug"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// layerBytes is the size at which a layer is full. Overwritten values count, too, because their memory may belong to a
// piece that is still in use: all payloads of an entry share one. There are at most two layers, so a crash costs the
// replay of about as much log. A call that is accepted and finished within one layer never has its payload written.
const layerBytes = 8 << 20

// numberSize is the size of keys that are numbers, in bytes.
const numberSize = 8

// fullPause is the time between attempts to write to a full disk.
const fullPause = time.Second

// opBytes is about how much memory an operation takes besides key and value.
const opBytes = 40

// layer holds operations on their way to the file: the newest value of each key, or nil if it was deleted.
type layer struct {
	numbers [fsm.Buckets]numbered          // for keys of eight bytes, which nearly all are
	names   [fsm.Buckets]map[string][]byte // for all other keys
	bytes   int
	index   uint64 // the index of the state with this layer; 0: the layer is empty
}

func newLayer() *layer { return &layer{} }

func (l *layer) full() bool { return l.bytes >= layerBytes }

func (l *layer) put(op fsm.Op) {
	if len(op.Key) == numberSize {
		l.bytes += l.numbers[op.Bucket].put(binary.BigEndian.Uint64(op.Key), op.Value, op.Source)
	} else {
		if l.names[op.Bucket] == nil {
			l.names[op.Bucket] = map[string][]byte{}
		}
		l.names[op.Bucket][string(op.Key)] = op.Value
	}
	l.bytes += opBytes + len(op.Key) + len(op.Value)
}

// get returns a copy of what the layer knows of a key.
func (l *layer) get(b fsm.Bucket, key []byte) (value []byte, known bool) {
	if len(key) == numberSize {
		value, known = l.numbers[b].get(binary.BigEndian.Uint64(key))
	} else {
		value, known = l.names[b][string(key)]
	}
	if value != nil {
		value = append([]byte{}, value...)
	}
	return value, known
}

// write writes layers until the store closes or writing fails.
func (s *Store) write() {
	for {
		l := s.seal()
		if l == nil {
			return
		}
		err := s.writeTo(l)
		for disk.Full(err) && s.pause() {
			err = s.writeTo(l)
		}
		s.mu.Lock()
		if err != nil {
			s.err = fmt.Errorf("writing the state up to %d: %w", l.index, err)
		} else {
			s.sealed, s.durable = nil, l.index
		}
		s.moved.Broadcast()
		s.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// pause waits before a full disk is tried again. A node that ended because of a full disk would end again after each
// start. So this one stands still, and goes on when there is space. Any other error ends it, because nobody knows what
// a failed fsync has lost. pause returns false if there is no time to wait.
func (s *Store) pause() bool {
	timer := time.NewTimer(fullPause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-s.hurry:
		return false
	}
}

// seal waits for a layer that must be written. It returns nil if none will come.
func (s *Store) seal() *layer {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		due := s.active.full() || s.wanted > s.durable || s.closing
		switch {
		case due && !s.adopting && s.active.index != 0:
			s.sealed, s.active = s.active, newLayer()
			s.moved.Broadcast()
			return s.sealed
		case s.closing && !s.adopting:
			return nil
		}
		s.moved.Wait()
	}
}

// writeLayer writes a layer in one synced transaction.
func (s *Store) writeLayer(l *layer) (err error) {
	s.files.RLock()
	defer s.files.RUnlock()
	defer caught(&err)
	defer s.arena.reset()
	var w writing
	err = s.db.Update(func(tx *bbolt.Tx) error {
		w = writing{tx: tx, arena: &s.arena, mayRefer: s.mayRefer()}
		for i := range fsm.Bucket(fsm.Buckets) {
			if err := w.bucket(i, l.numbers[i].sorted(), l.names[i]); err != nil {
				return err
			}
		}
		return putNumber(tx, keyApplied, l.index)
	})
	if err == nil {
		s.referred.Add(w.referred)
	}
	return err
}

// writing is the transaction of one layer.
type writing struct {
	tx    *bbolt.Tx
	arena *arena
	// mayRefer: the file may refer to log entries above this index. With none, it may refer to no entry.
	mayRefer uint64
	referred int64 // by how many bytes the referred payloads have grown
}

// none is an index that no entry has.
const none = math.MaxUint64

func (w *writing) bucket(bucket fsm.Bucket, numbers []seqValue, names map[string][]byte) error {
	if len(numbers)+len(names) == 0 {
		return nil
	}
	b, err := w.open(bucket)
	if err != nil {
		return err
	}
	b.FillPercent = fillPercent
	if f, ok := familyOf(bucket); ok {
		if err := w.writeFamily(f, numbers); err != nil {
			return err
		}
	} else {
		var key [numberSize]byte
		for _, n := range numbers {
			binary.BigEndian.PutUint64(key[:], n.seq)
			if err := w.put(b, bucket, key[:], n.value); err != nil {
				return err
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if err := w.put(b, bucket, []byte(name), names[name]); err != nil {
			return err
		}
	}
	return nil
}

// open opens a bucket for writing.
func (w *writing) open(bucket fsm.Bucket) (*bbolt.Bucket, error) {
	b := w.tx.Bucket(bucketNames[bucket])
	if b != nil || bucket != fsm.BucketKind {
		return b, nil
	}
	b, err := w.tx.CreateBucket(bucketNames[bucket])
	if err != nil {
		return nil, fmt.Errorf("making the bucket of durable kinds: %w", err)
	}
	return b, putNumber(w.tx, keyVersion, kindsVersion)
}

// put stores a value, or deletes the key if the value is nil. The caller may use the key's memory again.
func (w *writing) put(b *bbolt.Bucket, bucket fsm.Bucket, key, value []byte) (err error) {
	if value == nil {
		err = b.Delete(key)
	} else {
		err = b.Put(key, w.arena.sealed(bucket, key, value))
	}
	if err != nil {
		return fmt.Errorf("writing key %x of bucket %d: %w", key, bucket, err)
	}
	return nil
}

func checkSum(b fsm.Bucket, key, sealed []byte) ([]byte, error) {
	at := len(sealed) - sumSize
	if at < 0 || binary.BigEndian.Uint32(sealed[at:]) != sum(b, key, sealed[:at]) {
		return nil, fmt.Errorf("checking key %x of bucket %d: %w", key, b, ErrDamaged)
	}
	return sealed[:at:at], nil
}

// caught turns a panic of bbolt into an error. bbolt panics on a page that makes no sense.
func caught(err *error) {
	if p := recover(); p != nil {
		*err = errors.Join(*err, fmt.Errorf("bbolt: %v: %w\n%s", p, ErrDamaged, debug.Stack()))
	}
}
