package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// QueueBinaries selects the binary that each queue node runs from its next start on.
type QueueBinaries struct {
	t   *testing.T
	dir string // holds a symbolic link for each node that does not run the default binary
}

// NewQueueBinaries returns a selection in which all nodes run the default binary.
func NewQueueBinaries(t *testing.T) QueueBinaries { return QueueBinaries{t, t.TempDir()} }

// Prelude returns the shell prelude for the queue program that applies the selection.
func (b QueueBinaries) Prelude() string {
	return fmt.Sprintf(`[ -e '%[1]s'/"$QUEUE_NAME" ] && exec '%[1]s'/"$QUEUE_NAME" "$@"`, b.dir)
}

// Use selects program for the given nodes. An empty program means the cluster's default binary.
func (b QueueBinaries) Use(program string, nodes ...string) {
	b.t.Helper()
	for _, node := range nodes {
		Must(b.t, os.RemoveAll(filepath.Join(b.dir, node)))
		if program != "" {
			Must(b.t, os.Symlink(program, filepath.Join(b.dir, node)))
		}
	}
}
