package dataapi

import (
	"log/slog"
	"mime"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// writableNode is a localNode that accepts writes.
type writableNode struct {
	localNode
	// sequenceFloor is the number that new ETags must exceed, as after a restore.
	sequenceFloor uint64
}

func (n *writableNode) SequenceFloor() uint64     { return n.sequenceFloor }
func (*writableNode) CallRejectionReason() string { return "" }
func (*writableNode) AvailableBytes() int64       { return 1 << 40 }

func newWritableService(capacity uint64) (*writableNode, *Service) {
	node := &writableNode{
		localNode: localNode{machine: fsm.New(datafsm.Kind), onApplied: func() {}},
	}
	return node, New(node, Limits{MaxBytes: capacity}, slog.New(slog.DiscardHandler))
}

// writeValue writes a value of this size, and returns its ETag, or 0 if the write is refused.
func writeValue(t *testing.T, s *Service, id string, size int) uint64 {
	t.Helper()
	// The SETS table holds plain values. The last argument is the read barrier, which has nothing to wait for
	// without Raft.
	write, refusal, err := s.PrepareWrite(&wire.DataRequest{
		Method: http.MethodPost,
		Table:  wire.DataTable_DATA_TABLE_SETS,
		Id:     []byte(id),
		Body:   make([]byte, size),
	}, func() error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	if refusal != nil {
		return 0
	}
	results, _, err := s.node.Propose(t.Context(), []raftcmd.Command{write.Command})
	if err != nil {
		t.Fatal(err)
	}
	return results[0].IssuedID
}

// After a restore from a backup, new ETags must exceed the sequence floor.
func TestETagsExceedTheSequenceFloor(t *testing.T) {
	t.Parallel()
	node, s := newWritableService(1 << 20)
	node.sequenceFloor = 1000
	for _, want := range []uint64{1001, 1002} {
		if etag := writeValue(t, s, "a", 1); etag != want {
			t.Errorf("the ETag is %d, want %d", etag, want)
		}
	}
}

// The sequence is the replicated counter from which ETags are issued. Raising it to the floor must take only
// one log entry.
func TestLeaderRaisesSequenceOnceWithoutAWrite(t *testing.T) {
	t.Parallel()
	node, s := newWritableService(1 << 20)
	node.sequenceFloor = 1000
	s.commitSequenceFloor(t.Context())
	s.commitSequenceFloor(t.Context())
	if node.machine.Sequence() != 1000 || node.machine.AppliedIndex() != 1 {
		t.Errorf("the sequence is %d after %d entries", node.machine.Sequence(), node.machine.AppliedIndex())
	}
}

// FullStoreStatus returns a report only if the store is full or nearly full. Refusing means full: there is no
// space for an empty item, or for the last refused write if that was within refusalReportPeriod.
func TestFullStoreReportFollowsUsageAndRefusals(t *testing.T) {
	t.Parallel()
	_, s := newWritableService(100_000)
	for i, step := range []struct {
		id   string
		size int
		// checkAfter is how long after the write the status is requested.
		checkAfter               time.Duration
		wantReport, wantRefusing bool
	}{
		{id: "a", size: 60_000},
		{id: "b", size: 200_000}, // too large even for an empty store
		{id: "b", size: 50_000, wantReport: true, wantRefusing: true},
		{id: "b", size: 50_000, checkAfter: refusalReportPeriod},
		{id: "a", size: 40_000}, // the refused write would fit now
		{id: "a", size: 96_000, checkAfter: refusalReportPeriod, wantReport: true},
		{id: "a", size: 99_500, checkAfter: refusalReportPeriod, wantReport: true, wantRefusing: true},
	} {
		writeValue(t, s, step.id, step.size)
		got := s.FullStoreStatus(time.Now().Add(step.checkAfter))
		if (got != nil) != step.wantReport || got.GetRefusing() != step.wantRefusing || got.GetLimitedByDisk() {
			t.Errorf("step %d, %+v: got %v", i, step, got)
		}
	}
}

// A file's Content-Encoding is stored as a parameter of its content type. joinEncoding adds the parameter,
// and splitEncoding removes it.
func FuzzEncodingRoundTrip(f *testing.F) {
	f.Add("text/plain; charset=utf-8", "gzip, br")
	f.Add(`text/plain; slimfaas-content-encoding="a"`, "gzip")
	f.Add(`text/plain; slimfaas-content-encoding="`, "\r\nA: b")
	f.Fuzz(func(t *testing.T, contentType, encoding string) {
		if _, got := splitEncoding(contentType + encoding); !isValidEncoding(got) {
			t.Errorf("%q yields the encoding %q", contentType+encoding, got)
		}
		// "identity" is HTTP's name for no encoding.
		if !isValidEncoding(encoding) || encoding == "" || strings.EqualFold(encoding, "identity") {
			return
		}
		if gotType, got := splitEncoding(joinEncoding(contentType, encoding)); gotType != contentType || got != encoding {
			t.Errorf("%q and %q come back as %q and %q", contentType, encoding, gotType, got)
		}
		if _, _, err := mime.ParseMediaType(joinEncoding("text/plain", encoding)); err != nil {
			t.Errorf("an older release would serve an invalid type for %q: %v", encoding, err)
		}
	})
}
