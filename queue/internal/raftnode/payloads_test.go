package raftnode

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Payloads (call bodies) are at first stored only in the Raft log. The state file, which holds the replicated
// state on disk, merely refers to them, so their log entries are retained, even across a crash. Once most
// calls have finished, the remaining payloads are copied into the state file and the log is compacted.
func TestLogIsRetainedForPayloads(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		const calls, payloadBytes = 40, 100 << 10
		// TrailingBytes is how much log is normally kept after a snapshot. Up to MaxPayloadLogBytes are kept for
		// payloads.
		c := newCluster(t, 1, func(config *Config) { config.TrailingBytes, config.MaxPayloadLogBytes = 64<<10, 64<<20 })
		payload := func(i uint64) []byte { return bytes.Repeat([]byte{byte(i)}, payloadBytes) }
		for i := range uint64(calls) {
			c.mustPropose(acceptCallCommands(i+1, payload(i+1)))
		}
		// Payloads are looked up by sequence number, which counts the accepted calls from 1.
		checkPayloads := func(n *Node, seqs ...uint64) {
			t.Helper()
			for _, seq := range seqs {
				if got, want := mustReadPayload(t, n, seq), payload(seq); !bytes.Equal(got, want) {
					t.Fatalf("Payload(%d) = %.20q (%d bytes), want %.20q (%d bytes)", seq, got, len(got), want, len(want))
				}
			}
		}
		n := c.nodes[0]
		if err := n.takeSnapshot(); err != nil {
			t.Fatal(err)
		}
		firstReferencedIndex, referencedBytes, err := n.store.FirstReferenceAndTotalBytes()
		if err != nil {
			t.Fatal(err)
		}
		if referencedBytes != calls*payloadBytes {
			t.Fatalf("bytes referenced in the log = %d, want %d", referencedBytes, calls*payloadBytes)
		}
		if firstIndex, _ := n.diskLog.FirstIndex(); firstIndex != firstReferencedIndex {
			t.Fatalf("the log begins at entry %d, want the first referenced entry %d", firstIndex, firstReferencedIndex)
		}
		if stateFileBytes, _ := n.StateFileSize(); stateFileBytes > calls*payloadBytes {
			t.Errorf("the state file has %d bytes, want at most %d, as it should hold no payloads",
				stateFileBytes, calls*payloadBytes)
		}
		allSeqs := make([]uint64, calls)
		for i := range allSeqs {
			allSeqs[i] = uint64(i) + 1
		}
		checkPayloads(n, allSeqs...)

		crashImage := copyOpenDir(t, c.configs[0].Dir)
		c.kill(0)
		c.configs[0].Dir = crashImage // as kill -9 would leave it
		n = c.start(0)
		eventually(t, "leading", n.IsServingAsLeader)
		checkPayloads(n, allSeqs...)

		for i := range uint64(calls) {
			if i+1 != 1 && i+1 != calls {
				c.mustPropose([]raftcmd.Command{raftcmd.Cancel{ID: callID(i + 1)}})
			}
		}
		if err := n.takeSnapshot(); err != nil {
			t.Fatal(err)
		}
		firstIndex, err := n.diskLog.FirstIndex()
		if err != nil {
			t.Fatal(err)
		}
		if want := firstReferencedIndex + calls/2; firstIndex < want {
			t.Errorf("with two payloads left, the log begins at entry %d, want %d or later", firstIndex, want)
		}
		_, referencedBytes, err = n.store.FirstReferenceAndTotalBytes()
		if err != nil {
			t.Fatal(err)
		}
		if referencedBytes > payloadBytes {
			t.Errorf("bytes referenced in the compacted log = %d, want at most %d", referencedBytes, payloadBytes)
		}
		checkPayloads(n, 1, calls)
	})
}

func TestCorruptPayloadIsMarkedAsLostDuringCompaction(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, func(config *Config) { config.TrailingBytes, config.MaxPayloadLogBytes = 1, 1 })
		payload := bytes.Repeat([]byte("a payload that is easily found "), 10)
		c.mustPropose(acceptCallCommands(1, payload))
		for i := range uint64(40) { // so that the log can be compacted
			c.mustPropose(acceptCallCommands(i+2, nil))
		}
		n := c.nodes[0]
		files, err := filepath.Glob(filepath.Join(c.configs[0].Dir, logstore.SegmentsDir, "*.log"))
		if err != nil {
			t.Fatal(err)
		}
		if len(files) != 1 {
			t.Fatalf("log segments = %q, want one file", files)
		}
		content, err := os.ReadFile(files[0])
		if err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(files[0], os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt([]byte("b"), int64(bytes.Index(content, payload))); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		if err := n.takeSnapshot(); err != nil {
			t.Errorf("takeSnapshot() with a corrupt payload = %v, want nil", err)
		}
		if _, err := n.store.Payload(1); !errors.Is(err, statestore.ErrLost) {
			t.Errorf("Payload(1) after the compaction: error = %v, want %v", err, statestore.ErrLost)
		}
	})
}
