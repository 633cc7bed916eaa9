package statestore

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// TestEachFormatHasAFolder reminds whoever changes what is on the disks that earlier releases have filled these: the
// commit before the change stores one of everything, and a test opens that from then on.
func TestEachFormatHasAFolder(t *testing.T) {
	const stored = "../../../../integration/stored/testdata/"
	list, err := os.ReadFile(filepath.Join(stored, "formats.txt"))
	if err != nil {
		t.Fatal(err)
	}
	today := fmt.Sprintf("log %d state %d", raftcmd.Version, max(stateVersion, kindsVersion))
	newest := ""
	for line := range strings.Lines(string(list)) {
		format, commit, found := strings.Cut(strings.TrimSpace(line), " after ")
		if !found {
			continue // a comment
		}
		newest = format
		if folders, err := filepath.Glob(filepath.Join(stored, commit+"-*.tar.zst")); err != nil || len(folders) == 0 {
			t.Errorf("there is no folder of commit %s: run `make data BASE=%s` (%v)", commit, commit, err)
		}
	}
	if newest != today {
		t.Errorf("the queue writes %q, and integration/stored/testdata/formats.txt ends with %q. "+
			"Run `make data BASE=X`, where X is the commit before this change, and add the line %q: docs/develop/develop.md",
			today, newest, today+" after X")
	}
}
