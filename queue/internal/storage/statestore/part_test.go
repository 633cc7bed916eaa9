package statestore

import (
	"bytes"
	"errors"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// The parts of a large request body can be read individually, both before and after they are flushed to the
// store's file. Deleting the call deletes them and frees their space.
func TestBodyPartsAreReadableAndDeletedWithCall(t *testing.T) {
	t.Parallel()
	s, m := openTestStore(t), fsm.New()
	index := uint64(0)
	commit := func(commands ...raftcmd.Command) {
		t.Helper()
		index++
		results, _, ops := m.Apply(index, raftcmd.Batch{NowUnixMs: 1, Commands: commands})
		for i, r := range results {
			if r.Code != fsm.OK {
				t.Fatalf("command %d: %+v", i, r)
			}
		}
		if err := s.Commit(index, ops); err != nil {
			t.Fatal(err)
		}
	}
	const partCount, partBytes = 40, 256 << 10 // more than fits into the in-memory write buffer
	part := func(n int) []byte { return bytes.Repeat([]byte{byte(n + 1)}, partBytes) }
	id := raftcmd.ID{1}
	// An upload belongs to a session, the registration of a process with the queue. Kind 1 says that the process is an
	// edge. The session's ID is the index of this log entry, 1.
	commit(raftcmd.OpenSession{Name: "edge-0", Incarnation: "i", Kind: 1})
	for n := range partCount {
		commit(raftcmd.PutPart{ID: id, Session: 1, Number: uint32(n), Data: part(n)})
	}
	// Accept enqueues the call. Its payload, "head", stands for the request without the body.
	commit(raftcmd.Accept{
		ID:       id,
		Function: "f",
		Payload:  []byte("head"),
		Body:     raftcmd.Body{Parts: partCount, Size: partCount * partBytes},
	})
	checkBody := func(m *fsm.Machine) {
		t.Helper()
		c, _ := m.Call(id)
		for n := range partCount {
			if got, err := s.BodyPart(c.Body.Seq, uint32(n)); err != nil || !bytes.Equal(got, part(n)) {
				t.Fatalf("part %d: %d bytes, %v", n, len(got), err)
			}
		}
		if head, err := s.Payload(c.Seq); err != nil || string(head) != "head" {
			t.Fatalf("head %q, %v", head, err)
		}
	}
	checkBody(m)
	loaded := flushAndLoad(t, s)
	checkBody(loaded)
	if loaded.Hash() != m.Hash() {
		t.Error("loaded state differs")
	}
	c, _ := m.Call(id)
	commit(raftcmd.Cancel{ID: id})
	wantDeleted := func() {
		t.Helper()
		if _, err := s.BodyPart(c.Body.Seq, partCount-1); !errors.Is(err, ErrNotFound) {
			t.Errorf("part of a canceled call: %v", err)
		}
	}
	wantDeleted()
	if err := s.Flush(index); err != nil {
		t.Fatal(err)
	}
	wantDeleted()
	if file, free := s.FileSize(); free < partCount*partBytes || free > file {
		t.Errorf("%d bytes of %d are free", free, file)
	}
}
