package raftnode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// PrepareRejoin discards the contents of a data directory, so that the leader refills the node at its next
// start. cluster is the installation ID given by the operator; it must match the directory's identity, if
// that is readable. The node must not be running.
func PrepareRejoin(dir, name, cluster string) error {
	if cluster == "" {
		return errors.New("giving up a data directory: the installation id of the cluster is needed")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("making the data directory: %w", err)
	}
	identity, found, err := disk.ReadIdentity(dir)
	switch {
	case errors.Is(err, disk.ErrIdentity): // a corrupt identity file is no obstacle
	case err != nil:
		return err
	case found && identity.Node != name:
		return fmt.Errorf("%s belongs to %q, this node is %q: %w", dir, identity.Node, name, ErrForeignDir)
	case found && identity.Cluster != "" && identity.Cluster != cluster:
		return fmt.Errorf("%s is of cluster %s: %w", dir, identity.Cluster, ErrForeignDir)
	}
	logPath := filepath.Join(dir, logstore.BoltFile)
	if f, err := os.OpenFile(logPath, os.O_RDWR, 0); err == nil {
		lockErr := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		_ = f.Close() // this also unlocks it
		if lockErr != nil {
			return fmt.Errorf("%s is in use by a running node: stop it first: %w", logPath, lockErr)
		}
	}
	// The identity file is replaced last. If this is interrupted, the directory is rejected as having lost
	// its log.
	for _, name := range []string{
		logstore.BoltFile, logstore.SegmentsDir, logstore.SnapshotFile, logstore.SnapshotFile + ".new", "snapshots",
		stateDir, peersFile,
	} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("removing what is given up: %w", err)
		}
	}
	return disk.WriteIdentity(dir, disk.Identity{Node: name, Cluster: cluster, Joining: true})
}
