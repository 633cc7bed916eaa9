package raftnode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestSalvageLosesOnlyWhatIsDamaged(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(config *Config) { config.WriteTimeout = testkit.Deadline })
	c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
	if err := c.nodes[0].store.Flush(c.nodes[0].AppliedIndex()); err != nil {
		t.Fatal(err)
	}
	earlyState := copyOpenDir(t, filepath.Join(c.configs[0].Dir, stateDir))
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
	const segment = "log/00000000000000000001.log"
	for name, test := range map[string]struct {
		file, text          string
		hasCrashed          bool
		calls, lostPayloads int
	}{
		"entry that is no longer needed": {file: segment, text: "small-3", calls: 12},
		"header of a segment":            {file: segment, text: "SFLOG", calls: 12},
		"payload that only the log has":  {file: segment, text: "large", calls: 12, lostPayloads: 1},
		"entry after the state":          {file: segment, text: "small-3", hasCrashed: true, calls: 3},
		"payload that the log has too":   {file: "state/state.db", text: "small-3", calls: 12},
		"bucket":                         {file: "state/state.db", text: "references", calls: 12},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := copyDir(t, c.configs[0].Dir)
			if test.hasCrashed {
				replaceDir(t, filepath.Join(dir, stateDir), earlyState)
			}
			path := filepath.Join(dir, test.file)
			content, err := os.ReadFile(path)
			if err := errors.Join(err, os.WriteFile(path, damageText(content, test.text), 0o600)); err != nil {
				t.Fatal(err)
			}
			salvaged, err := Salvage(dir, t.TempDir(), testLog(t))
			if err != nil {
				t.Fatal(err)
			}
			if lostEntries := salvaged.LastLogIndex > salvaged.Index; lostEntries != test.hasCrashed {
				t.Errorf("salvaged %d of %d entries, want some lost: %t", salvaged.Index, salvaged.LastLogIndex, test.hasCrashed)
			}
			backup := damageText(checkSalvaged(t, salvaged, test.calls, test.lostPayloads), "small-1")

			// An earlier release computed a backup's checksum over the damaged payload.
			end := len(backup) - 4
			binary.BigEndian.PutUint32(backup[end:], crc32.Checksum(backup[:end], crc32.MakeTable(crc32.Castagnoli)))
			err = Restore(t.TempDir(), "a", c.configs[0].Members, salvaged.Index, 1, bytes.NewReader(backup), testLog(t))
			if !errors.Is(err, statestore.ErrDamaged) {
				t.Errorf("Restore() with a damaged payload = %v, want %v", err, statestore.ErrDamaged)
			}
			if salvaged, err = SalvageBackup(bytes.NewReader(backup), int64(len(backup)), t.TempDir(), testLog(t)); err != nil {
				t.Fatal(err)
			}
			checkSalvaged(t, salvaged, test.calls, 1)
		})
	}
}

func damageText(content []byte, text string) []byte {
	return bytes.ReplaceAll(content, []byte(text), []byte(text[:len(text)-1]+"?"))
}

// checkSalvaged verifies and closes a salvaged state, and returns its bytes.
func checkSalvaged(t *testing.T, salvaged *SalvagedState, wantCalls, wantLostPayloads int) []byte {
	t.Helper()
	backup, err := io.ReadAll(salvaged)
	state, stateErr := ReadState(bytes.NewReader(backup), salvaged.Index, t.TempDir(), testLog(t))
	if err := errors.Join(err, stateErr, salvaged.Close()); err != nil {
		t.Fatal(err)
	}
	if calls := int(state.Counters()[0].Accepted); calls != wantCalls {
		t.Errorf("salvaged calls = %d, want %d", calls, wantCalls)
	}
	if len(salvaged.LostPayloads) != wantLostPayloads {
		t.Errorf("lost payloads = %v, want %d of them", salvaged.LostPayloads, wantLostPayloads)
	}
	return backup
}
