package logstore

import (
	"bytes"
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// readCountingLog counts the reads that reach a log.
type readCountingLog struct {
	raft.LogStore
	reads int
}

func (l *readCountingLog) GetLog(index uint64, log *raft.Log) error {
	l.reads++
	return l.LogStore.GetLog(index, log)
}

func TestCachedLogKeepsNewestEntriesWithinLimits(t *testing.T) {
	const count = 40
	for size, wantCached := range map[int]int{100: maxCachedEntries, maxCachedBytes / 8: 8, maxCachedBytes + 1: 1} {
		store := &readCountingLog{LogStore: raft.NewInmemStore()}
		cache, data := &CachedLog{LogStore: store}, make([]byte, size)
		for index := uint64(1); index <= count; index++ {
			if err := cache.StoreLog(&raft.Log{Index: index, Data: data}); err != nil {
				t.Fatal(err)
			}
		}
		for index := uint64(count); index > 0; index-- {
			var got raft.Log
			err := cache.GetLog(index, &got)
			if err != nil || got.Index != index || !bytes.Equal(got.Data, data) {
				t.Fatalf("entry %d was read as entry %d with %d bytes: %v", index, got.Index, len(got.Data), err)
			}
			if wantReads := max(0, count-int(index)+1-wantCached); store.reads != wantReads {
				t.Fatalf("entries of %d bytes: %d cache misses down to entry %d, want %d", size, store.reads, index, wantReads)
			}
		}
		if err := cache.DeleteRange(count, count); err != nil {
			t.Fatal(err)
		}
		if err := cache.GetLog(count, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("reading a deleted entry: %v", err)
		}
	}
}
