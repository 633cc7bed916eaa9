package logstore

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestEveryAppendIsCounted(t *testing.T) {
	t.Parallel()
	log := &WriteStatsLog{LogStore: raft.NewInmemStore(), FsyncsPerAppend: 2}
	if err := log.StoreLogs([]*raft.Log{{Index: 1, Data: []byte("abc")}, {Index: 2, Data: []byte("de")}}); err != nil {
		t.Fatal(err)
	}
	if err := log.StoreLog(&raft.Log{Index: 3, Data: []byte("f")}); err != nil {
		t.Fatal(err)
	}
	s := log.Stats()
	if s.Appends != 2 {
		t.Errorf("Appends = %d, want 2", s.Appends)
	}
	if s.Fsyncs != 4 {
		t.Errorf("Fsyncs = %d, want 4", s.Fsyncs)
	}
	if s.Entries != 3 {
		t.Errorf("Entries = %d, want 3", s.Entries)
	}
	if s.Bytes != 6 {
		t.Errorf("Bytes = %d, want 6", s.Bytes)
	}
	if s.AppendDuration <= 0 {
		t.Errorf("AppendDuration = %v, want more than 0", s.AppendDuration)
	}
}
