package raftnode

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// CheckOtherMember returns an error if a node has no other member to copy data from. configuredNames are the
// names in QUEUE_MEMBERS, which may be unset or older than the directory's peer records.
func CheckOtherMember(dir, nodeName string, configuredNames []string) error {
	if len(configuredNames) == 0 && len(existingDataFiles(dir)) == 0 {
		return nil // the members are unknown, and there is nothing to lose
	}
	var peers map[string]json.RawMessage
	if raw, err := os.ReadFile(filepath.Join(dir, peersFile)); err == nil {
		_ = json.Unmarshal(raw, &peers) // damaged records name no member
	}
	delete(peers, nodeName)
	if len(peers) > 0 || slices.ContainsFunc(configuredNames, func(name string) bool { return name != nodeName }) {
		return nil
	}
	return fmt.Errorf("%s has no other member to copy the data from, so nothing was changed. If the cluster has "+
		"other members, list them in QUEUE_MEMBERS. Otherwise save what is intact with "+
		"`queue backup --salvage %s FILE`, and run `queue restore --move-aside FILE`", nodeName, dir)
}

// PrepareRejoin moves a node's data to a subdirectory, so that the leader sends the node a full copy of
// the data at its next start. The node must not be running. clusterID is the cluster's unique ID, which
// operators know as the installation ID. It and nodeName must match the directory's identity file, which
// records its owner, if that file is readable.
func PrepareRejoin(dir, nodeName, clusterID string) error {
	if clusterID == "" {
		return errors.New("the cluster's installation ID is required to rejoin")
	}
	if err := CheckReplaceable(dir, nodeName); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("creating the data directory: %w", err)
	}
	identity, hasIdentity, err := disk.ReadIdentity(dir)
	switch {
	case errors.Is(err, disk.ErrInvalidIdentity): // a corrupt identity file is simply replaced below
	case err != nil:
		return err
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
	// The identity file is replaced last, so that after an interrupted move the node refuses to start: the
	// old identity expects a log.
	if err := setDataAside(dir); err != nil {
		return fmt.Errorf("moving the old data aside: %w", err)
	}
	// IsRefilling marks the directory as waiting for the leader's copy, so that its empty log is not taken
	// for a lost one.
	return disk.WriteIdentity(dir, disk.Identity{NodeName: nodeName, ClusterID: clusterID, IsRefilling: true})
}

// setDataAside moves the data files to a new subdirectory, and copies the identity file there.
func setDataAside(dir string) error {
	names := existingDataFiles(dir)
	if len(names) == 0 {
		return nil
	}
	oldDataDir, err := os.MkdirTemp(dir, beforeRejoinPrefix+time.Now().UTC().Format("20060102T150405Z")+"-")
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(oldDataDir, name)); err != nil {
			return err
		}
	}
	identity, err := os.ReadFile(filepath.Join(dir, disk.IdentityFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return disk.ReplaceFile(filepath.Join(oldDataDir, disk.IdentityFile), identity)
}
