package raftnode

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A process manager restarts a refused node, and the leader has entries waiting for it at each start.
func TestRolledBackDirectoryIsRejectedAtEveryStart(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.mustPropose(acceptCallCommands(1, nil))
		c.waitForAdmission()
		c.kill(0)
		olderCopyDir := copyDir(t, c.configs[0].Dir)
		shrinkSegments(t, olderCopyDir)
		c.start(0)
		for i := range uint64(20) {
			c.mustPropose(acceptCallCommands(i+10, nil))
		}
		c.waitForEqualStates()
		commitIndex := c.nodes[0].CommitIndex()
		for _, n := range c.nodes[1:] {
			eventually(t, "a peer to record the node's progress", func() bool {
				n.peerCoordinator.mu.Lock()
				defer n.peerCoordinator.mu.Unlock()
				return n.peerCoordinator.admission.Peers[c.configs[0].Name].CurrentProgress.CommitIndex >= commitIndex
			})
		}
		c.kill(0)
		replaceDir(t, c.configs[0].Dir, olderCopyDir)
		c.mustPropose(acceptCallCommands(2, nil))
		starts := 30
		if testing.Short() {
			starts = 5
		}
		for start := range starts {
			if err := c.startExpectingRejectedDir(0); !errors.Is(err, ErrRolledBackDir) {
				t.Fatalf("start %d: got %v, want %v", start, err, ErrRolledBackDir)
			}
		}
	})
}

// shrinkSegments cuts most of the unused space off the nearly empty log in dir. A rejected start reads each segment
// twice, which is slow with the race detector. The rest still has space for all entries of the test.
func shrinkSegments(t *testing.T, dir string) {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(dir, logstore.SegmentsDir, "*.log"))
	if err != nil || len(segments) == 0 {
		t.Fatalf("segments in %s = %q, %v, want at least one", dir, segments, err)
	}
	for _, segment := range segments {
		if err := os.Truncate(segment, 64<<10); err != nil {
			t.Fatal(err)
		}
	}
}
