package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// QueueBinarySelector selects the binary, such as an older release, that each queue node runs from its next
// start on.
type QueueBinarySelector struct {
	t       *testing.T
	linkDir string // holds a symbolic link for each node that does not run the default binary
}

// NewQueueBinarySelector returns a selector under which all nodes run the default binary.
func NewQueueBinarySelector(t *testing.T) QueueBinarySelector {
	return QueueBinarySelector{t, t.TempDir()}
}

// PreExecScript returns shell code that executes the node's selected binary, if it has one. Set it as
// cluster.Options.Prelude["queue"], so that it runs before each start of a queue node.
func (b QueueBinarySelector) PreExecScript() string {
	return fmt.Sprintf(`[ -e '%[1]s'/"$QUEUE_NAME" ] && exec '%[1]s'/"$QUEUE_NAME" "$@"`, b.linkDir)
}

// Use selects a binary for the given nodes. An empty path means the cluster's default binary.
func (b QueueBinarySelector) Use(binaryPath string, nodes ...string) {
	b.t.Helper()
	for _, node := range nodes {
		Must(b.t, os.RemoveAll(filepath.Join(b.linkDir, node)))
		if binaryPath != "" {
			Must(b.t, os.Symlink(binaryPath, filepath.Join(b.linkDir, node)))
		}
	}
}
