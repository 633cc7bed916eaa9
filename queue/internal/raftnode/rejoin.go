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

// PrepareRejoin discards the contents of a data directory, so that the leader sends the node a full copy of
// the data at its next start. The node must not be running. clusterID is the cluster's unique ID, which
// operators know as the installation ID. It and nodeName must match the directory's identity file, which
// records its owner, if that file is readable.
func PrepareRejoin(dir, nodeName, clusterID string) error {
	if clusterID == "" {
		return errors.New("the cluster's installation ID is required to rejoin")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("creating the data directory: %w", err)
	}
	identity, hasIdentity, err := disk.ReadIdentity(dir)
	switch {
	case errors.Is(err, disk.ErrInvalidIdentity): // a corrupt identity file is simply replaced below
	case err != nil:
		return err
	case hasIdentity && identity.NodeName != nodeName:
		return fmt.Errorf("%s belongs to %q, this node is %q: %w", dir, identity.NodeName, nodeName, ErrForeignDir)
	case hasIdentity && identity.ClusterID != "" && identity.ClusterID != clusterID:
		return fmt.Errorf("%s belongs to cluster %s: %w", dir, identity.ClusterID, ErrForeignDir)
	}
	// A running node holds a lock on this database file.
	logPath := filepath.Join(dir, logstore.BoltFile)
	if f, err := os.OpenFile(logPath, os.O_RDWR, 0); err == nil {
		lockErr := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		_ = f.Close() // this also unlocks it
		if lockErr != nil {
			return fmt.Errorf("%s is in use by a running node: stop it first: %w", logPath, lockErr)
		}
	}
	// The identity file is replaced last, so that after an interrupted removal the node refuses to start: the
	// old identity expects a log.
	//
	// SnapshotFile holds the metadata of the latest snapshot, and the ".new" file is an unfinished write of
	// it. Earlier releases had a "snapshots" directory. peersFile holds what this node knows of the others.
	for _, name := range []string{
		logstore.BoltFile, logstore.SegmentsDir, logstore.SnapshotFile, logstore.SnapshotFile + ".new", "snapshots",
		stateDir, peersFile,
	} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("removing the discarded data: %w", err)
		}
	}
	// IsRefilling marks the directory as waiting for the leader's copy, so that its empty log is not taken
	// for a lost one.
	return disk.WriteIdentity(dir, disk.Identity{NodeName: nodeName, ClusterID: clusterID, IsRefilling: true})
}
