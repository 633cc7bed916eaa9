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
	if s.Appends != 2 || s.Fsyncs != 4 || s.Entries != 3 || s.Bytes != 6 || s.AppendDuration <= 0 {
		t.Errorf("stats %+v", s)
	}
}
