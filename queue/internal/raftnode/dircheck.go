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
	markers := []string{disk.IdentityFile, logstore.BoltFile, filepath.Join(stateDir, "state.db")}
	return slices.ContainsFunc(markers, func(name string) bool {
		info, err := os.Stat(filepath.Join(dir, name))
		return err == nil && info.Mode().IsRegular()
	})
}

// LockDir fails if a node is running on dir, and otherwise keeps nodes from opening its log.
func LockDir(dir string) (unlock func(), err error) {
	file, err := os.Open(filepath.Join(dir, logstore.BoltFile))
	if os.IsNotExist(err) {
		return func() {}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%w (run this command as the user that runs the node)", err)
	}
	unlock = func() { _ = file.Close() } // nothing was written
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		unlock()
		return nil, fmt.Errorf("%s is in use by a running node: stop it first: %w", dir, err)
	}
	return unlock, nil
}

// LockNodeDir is like LockDir, but also fails if dir has no node's data.
func LockNodeDir(dir string) (unlock func(), err error) {
	unlock, err = LockDir(dir)
	if err == nil && !isNodeDir(dir) {
		unlock()
		return nil, fmt.Errorf("%s: %w (in a stack's state directory, use queue-0)", dir, ErrNoRaftLog)
	}
	return unlock, err
}

// CheckMovable returns an error if dir has no node's data, but other files than the backup that is being restored.
func CheckMovable(dir, backupName string) error {
	if isNodeDir(dir) {
		return nil
	}
	entries, _ := os.ReadDir(dir) // CheckReplaceable reports the error
	for _, entry := range entries {
		name := entry.Name()
		isOurs := IsSetAside(name) || slices.Contains(dataFiles, name) || name == "ballast" || name == backupName
		if !isOurs && !strings.HasPrefix(name, ".") { // file servers and images put hidden files in empty volumes
			return fmt.Errorf("%s contains %s and is not a queue node's data directory: correct QUEUE_DATA_DIR", dir, name)
		}
	}
	return nil
}

// CheckReplaceable returns an error if the named node would not find, or could not open, data that this process
// writes to dir. It changes nothing.
func CheckReplaceable(dir, nodeName string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("listing the data directory (run this command as the user that runs the node): %w", err)
	}
	for _, entry := range entries {
		child := filepath.Join(dir, entry.Name())
		isNamedAfterNode := entry.IsDir() && entry.Name() == nodeName
		if isNamedAfterNode || (!IsSetAside(entry.Name()) && isNodeDir(child) && !isNodeDir(dir)) {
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
