package raftnode

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// Subdirectories that operators' commands create. They are inside the data directory, because that is usually
// the root of a volume and a rename cannot cross volumes.
const (
	BeforeRestorePrefix = "before-restore-"
	beforeRejoinPrefix  = "before-rejoin-"
	RestoreStagingDir   = "restoring"
)

// dataFiles lists what a node stores, apart from its identity file. The ".new" file is an unfinished write.
// Earlier releases had a "snapshots" directory.
var dataFiles = []string{
	logstore.BoltFile, logstore.SegmentsDir, logstore.SnapshotFile, logstore.SnapshotFile + ".new", "snapshots",
	stateDir, peersFile,
}

// IsSetAside reports whether an entry of a data directory is not part of the node's current data.
func IsSetAside(name string) bool {
	return name == "lost+found" || name == RestoreStagingDir ||
		strings.HasPrefix(name, BeforeRestorePrefix) || strings.HasPrefix(name, beforeRejoinPrefix)
}

// existingDataFiles returns those of dataFiles that dir contains, or may contain if it is unreadable.
func existingDataFiles(dir string) []string {
	return slices.DeleteFunc(slices.Clone(dataFiles), func(name string) bool {
		_, err := os.Lstat(filepath.Join(dir, name))
		return os.IsNotExist(err)
	})
}

func isNodeDir(dir string) bool {
	return slices.ContainsFunc([]string{disk.IdentityFile, logstore.BoltFile}, func(name string) bool {
		info, err := os.Stat(filepath.Join(dir, name))
		return err == nil && info.Mode().IsRegular()
	})
}

// CheckReplaceable returns an error if the named node would not find, or could not open, data that this process
// writes to dir. It changes nothing.
func CheckReplaceable(dir, nodeName string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("listing the data directory: %w", err)
	}
	for _, entry := range entries {
		child := filepath.Join(dir, entry.Name())
		if !IsSetAside(entry.Name()) && isNodeDir(child) && !isNodeDir(dir) {
			return fmt.Errorf("%s is not a queue node's data directory, but %s is: correct QUEUE_DATA_DIR", dir, child)
		}
	}
	// A damaged identity file is a reason to replace the data, so it is no error.
	if identity, found, _ := disk.ReadIdentity(dir); found && identity.NodeName != nodeName {
		return fmt.Errorf("%s belongs to %q, this node is %q (check QUEUE_NAME and QUEUE_DATA_DIR): %w",
			dir, identity.NodeName, nodeName, ErrForeignDir)
	}
	return checkOwner(dir)
}

// checkOwner keeps root from creating private files for a node that runs as another user. File permissions
// already keep other users from a node's data.
func checkOwner(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	for _, path := range []string{filepath.Join(dir, logstore.BoltFile), dir, filepath.Dir(filepath.Clean(dir))} {
		info, err := os.Stat(path)
		if err != nil {
			continue
		}
		if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid != 0 {
			return fmt.Errorf("%s belongs to user %d, who could not open files written by root: run this command as "+
				"that user (with Docker, --user %d:%d), or give %s to root if the node runs as root",
				path, owner.Uid, owner.Uid, owner.Gid, dir)
		}
		break
	}
	return nil
}
