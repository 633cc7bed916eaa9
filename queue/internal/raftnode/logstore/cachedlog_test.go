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
			if err := cache.GetLog(index, &got); err != nil {
				t.Fatalf("GetLog(%d) failed: %v", index, err)
			}
			if got.Index != index {
				t.Fatalf("GetLog() returned entry %d, want %d", got.Index, index)
			}
			if !bytes.Equal(got.Data, data) {
				t.Fatalf("data of entry %d = %.20q (%d bytes), want %.20q (%d bytes)",
					index, got.Data, len(got.Data), data, len(data))
			}
			if wantReads := max(0, count-int(index)+1-wantCached); store.reads != wantReads {
				t.Fatalf("entries of %d bytes: %d cache misses down to entry %d, want %d", size, store.reads, index, wantReads)
			}
		}
		if err := cache.DeleteRange(count, count); err != nil {
			t.Fatal(err)
		}
		if err := cache.GetLog(count, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("GetLog() of a deleted entry = %v, want %v", err, raft.ErrLogNotFound)
		}
	}
}
