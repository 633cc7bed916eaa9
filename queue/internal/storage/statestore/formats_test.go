package statestore

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// TestEachFormatHasCompatibilityFixture fails when the on-disk format changes without a fixture. A fixture is
// a data directory written by the last commit before the change; the integration tests check that it can
// still be opened.
func TestEachFormatHasCompatibilityFixture(t *testing.T) {
	const fixtureDir = "../../../../integration/stored/testdata/"
	list, err := os.ReadFile(filepath.Join(fixtureDir, "formats.txt"))
	if err != nil {
		t.Fatal(err)
	}
	// A format is the newest version of the Raft commands and of the state file. Each line of formats.txt
	// reads "FORMAT after COMMIT", where COMMIT is the last commit that wrote the previous format.
	currentFormat := fmt.Sprintf("log %d state %d", raftcmd.Version, newestFileVersion)
	newestListedFormat := ""
	for line := range strings.Lines(string(list)) {
		format, commit, found := strings.Cut(strings.TrimSpace(line), " after ")
		if !found {
			continue // a comment
		}
		newestListedFormat = format
		if archives, err := filepath.Glob(filepath.Join(fixtureDir, commit+"-*.tar.zst")); err != nil || len(archives) == 0 {
			t.Errorf("there is no fixture for commit %s: run `make data BASE=%s` (%v)", commit, commit, err)
		}
	}
	if newestListedFormat != currentFormat {
		t.Errorf("the queue writes %q, and integration/stored/testdata/formats.txt ends with %q. "+
			"Run `make data BASE=X`, where X is the commit before this change, and add the line %q: docs/development/developing.md",
			currentFormat, newestListedFormat, currentFormat+" after X")
	}
}
