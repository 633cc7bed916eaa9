package raftnode

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/storage/boltfile"
	"github.com/slimfaas/slimfaas/queue/internal/storage/wal"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// After a clean stop, damage in the last entry cannot be a torn write, so no start may discard that entry.
func TestOnlyNodeKeepsDamagedLastEntryAndIsNotToldToRejoin(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, func(*Config) {})
		payload := []byte("the last entry")
		c.mustPropose(acceptCallCommands(1, payload))
		n := c.nodes[0]
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		flipBit(t, n, "log/*.log", payload)
		for range 2 {
			_, err := Open(c.configs[0])
			requireError(t, "Open() with a damaged last entry", err, wal.ErrDamaged, "queue backup --salvage ")
			if strings.Contains(err.Error(), "queue rejoin") {
				t.Fatalf("Open() with a damaged last entry: error = %v, want no advice to rejoin", err)
			}
		}
	})
}

func TestErrorOfTheMachineNamesItsCauseAndKeepsTheData(t *testing.T) {
	t.Parallel()
	for cause, want := range map[error]string{
		syscall.ENOMEM:     "address space",
		syscall.EMFILE:     "open files",
		syscall.ENFILE:     "open files",
		syscall.EACCES:     "read and write everything",
		syscall.EROFS:      "read-only",
		syscall.ENOLCK:     "supports locks",
		boltfile.ErrLocked: "Stop the other process",
	} {
		for _, members := range [][]Member{{{Name: "a"}}, {{Name: "a"}, {Name: "b"}, {Name: "c"}}} {
			n := &Node{config: Config{Dir: t.TempDir(), Name: "a", Members: members}}
			got := n.withAdvice(openError(fmt.Errorf("opening: %w", cause))).Error()
			if !strings.Contains(got, want) {
				t.Errorf("advice for %q with %d members = %q, want it to contain %q", cause, len(members), got, want)
			}
			for _, unwanted := range []string{"rejoin", "salvage"} {
				if strings.Contains(got, unwanted) {
					t.Errorf("advice for %q with %d members = %q, want no %s", cause, len(members), got, unwanted)
				}
			}
		}
	}
}

func TestSecondNodeOnOneDirectoryIsToldOfTheFirst(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, func(*Config) {})
		_, err := Open(c.configs[0])
		if !errors.Is(err, boltfile.ErrLocked) {
			t.Fatalf("Open() of a directory in use: error = %v, want %v", err, boltfile.ErrLocked)
		}
		if strings.Contains(err.Error(), "salvage") {
			t.Errorf("Open() of a directory in use: error = %v, want no advice to salvage", err)
		}
	})
}
