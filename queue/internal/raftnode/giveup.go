package raftnode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// GiveUp gives up the content of a data directory, so that the leader fills the node at its next start. cluster is the
// installation id that an operator typed. The directory's identity must agree, if it can be read. The node must not run.
func GiveUp(dir, name, cluster string) error {
	if cluster == "" {
		return errors.New("giving up a data directory: the installation id of the cluster is needed")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("making the data directory: %w", err)
	}
	identity, found, err := disk.ReadIdentity(dir)
	switch {
	case errors.Is(err, disk.ErrIdentity): // what is given up may be damaged
	case err != nil:
		return err
	case found && identity.Node != name:
		return fmt.Errorf("%s belongs to %q, this node is %q: %w", dir, identity.Node, name, ErrForeignDir)
	case found && identity.Cluster != "" && identity.Cluster != cluster:
		return fmt.Errorf("%s is of cluster %s: %w", dir, identity.Cluster, ErrForeignDir)
	}
	log := filepath.Join(dir, boltFile)
	if f, err := os.OpenFile(log, os.O_RDWR, 0); err == nil {
		locked := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		_ = f.Close() // this also unlocks it
		if locked != nil {
			return fmt.Errorf("%s is in use by a running node: stop it first: %w", log, locked)
		}
	}
	// The identity file goes last. Until then the directory is one that lost its log, and is refused.
	for _, name := range []string{boltFile, segmentsDir, snapshotFile, snapshotFile + ".new", "snapshots", stateDir, peersFile} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("removing what is given up: %w", err)
		}
	}
	return disk.WriteIdentity(dir, disk.Identity{Node: name, Cluster: cluster, Joining: true})
}
