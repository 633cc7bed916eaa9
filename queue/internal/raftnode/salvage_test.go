package raftnode

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

func TestSalvageKeepsWhatPrecedesNeededDamage(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(*Config) {})
	c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
	for i := range uint64(10) {
		c.mustPropose(acceptCallCommands(i+1, fmt.Appendf(nil, "small-%d", i)))
	}
	// A payload of this size is stored only in the log.
	c.mustPropose(acceptCallCommands(11, append(make([]byte, 1000), "large"...)))
	c.mustPropose(acceptCallCommands(12, []byte("last")))
	if err := c.nodes[0].store.Flush(c.nodes[0].AppliedIndex()); err != nil {
		t.Fatal(err)
	}
	c.kill(0)
	for damagedText, wantCalls := range map[string]uint64{"small-3": 12, "large": 10} {
		dir := copyDir(t, c.configs[0].Dir)
		segment := filepath.Join(dir, "log", "00000000000000000001.log")
		content, err := os.ReadFile(segment)
		if err != nil {
			t.Fatal(err)
		}
		content[bytes.Index(content, []byte(damagedText))] ^= 1
		if err := os.WriteFile(segment, content, 0o600); err != nil {
			t.Fatal(err)
		}
		salvaged, err := Salvage(dir, t.TempDir(), testLog(t))
		if err != nil {
			t.Fatalf("%s: %v", damagedText, err)
		}
		state, err := ReadState(salvaged, salvaged.Index, t.TempDir(), testLog(t))
		if err := errors.Join(err, salvaged.Close()); err != nil {
			t.Fatalf("%s: %v", damagedText, err)
		}
		calls := state.Counters()[0].Accepted
		if lost := salvaged.LastLogIndex - salvaged.Index; calls != wantCalls || (lost == 0) != (wantCalls == 12) {
			t.Errorf("%s: %d calls and %d lost entries, want %d calls", damagedText, calls, lost, wantCalls)
		}
	}
}
