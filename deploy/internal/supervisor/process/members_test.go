package process

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestRecordDescendantsAddsToTheRecord(t *testing.T) {
	t.Parallel()
	shell := startCommand(t, "shell", "sh", "-c", "sleep 1000 & sleep 1000; exit")
	var children []int
	testkit.Eventually(t, testkit.Deadline, "the shell has two children", func() bool {
		children = slices.DeleteFunc(shell.TreePIDs(false), func(pid int) bool { return pid == shell.PID })
		return len(children) == 2
	})
	for _, pid := range children {
		shell.RecordDescendants([]int{shell.PID, pid})
	}
	var recorded memberRecord
	text, err := os.ReadFile(shell.membersPath())
	if err := errors.Join(err, json.Unmarshal(text, &recorded)); err != nil {
		t.Fatal(err)
	}
	slices.Sort(children)
	if got := slices.Sorted(maps.Keys(recorded.StartTicksByPID)); !slices.Equal(got, children) {
		t.Errorf("recorded processes = %v, want the children %v", got, children)
	}
}

func TestKillLeftoversSignalsOnlyExactMatches(t *testing.T) {
	t.Parallel()
	// The server has no mark, and the record is all that the next supervisor has.
	shell := startCommand(t, "shell", "sh", "-c", "env -i sleep 1000; exit")
	var recorded memberRecord
	testkit.Eventually(t, testkit.Deadline, "the server is recorded", func() bool {
		shell.recordMembers()
		text, err := os.ReadFile(shell.membersPath())
		return err == nil && json.Unmarshal(text, &recorded) == nil
	})
	var pid int
	for pid = range recorded.StartTicksByPID {
	}
	startTicks := recorded.StartTicksByPID[pid]
	if len(recorded.StartTicksByPID) != 1 || pid == shell.PID {
		t.Fatalf("the record of the shell %d is %+v, want only its child", shell.PID, recorded)
	}
	for _, c := range []struct {
		name       string
		record     memberRecord
		wantKilled bool
	}{
		{"a reused pid", memberRecord{BootID: recorded.BootID, StartTicksByPID: map[int]uint64{pid: startTicks - 1}}, false},
		{"another boot", memberRecord{BootID: "another", StartTicksByPID: recorded.StartTicksByPID}, false},
		{"an unknown boot", memberRecord{StartTicksByPID: recorded.StartTicksByPID}, false},
		{"an exact match", recorded, true},
	} {
		dir := t.TempDir()
		text, _ := json.Marshal(c.record)
		if err := os.WriteFile(filepath.Join(dir, "fn-db-0"+membersSuffix), text, 0o600); err != nil {
			t.Fatal(err)
		}
		killed, _, err := KillLeftovers(dir, dir)
		if err != nil || (len(killed) > 0) != c.wantKilled || isAlive(pid, startTicks) == c.wantKilled {
			t.Errorf("KillLeftovers() with %s = %q, %v, and the process is alive: %v; want it killed: %v",
				c.name, killed, err, isAlive(pid, startTicks), c.wantKilled)
		}
		if files, _ := os.ReadDir(dir); len(files) > 0 {
			t.Errorf("KillLeftovers() with %s leaves %v, want no file", c.name, files)
		}
	}
	waitForExit(t, shell)
	if _, err := os.Stat(shell.membersPath()); err == nil {
		t.Error("the record outlives its process")
	}
}
