package operate

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
)

// replaceContents calls fill with an empty directory and, if it succeeds, makes the result the contents of
// dir. The old contents move to a subdirectory, whose path is returned; the path is "" if dir held nothing.
// If fill fails, dir keeps its contents.
func replaceContents(dir string, fill func(emptyDir string) error) (oldDataDir string, err error) {
	stagingDir := filepath.Join(dir, raftnode.RestoreStagingDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("creating the data directory: %w", err)
	}
	oldEntries, err := listContents(dir)
	if err != nil {
		return "", err
	}
	unlock, err := raftnode.LockDir(dir)
	if err != nil {
		return "", err
	}
	defer unlock()

	// An interrupted restore may have left a partial backup in the staging directory.
	if err := os.RemoveAll(stagingDir); err != nil {
		return "", fmt.Errorf("clearing %s: %w", stagingDir, err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(stagingDir)) }()
	if err := fill(stagingDir); err != nil {
		return "", fmt.Errorf("%w (the old data is unchanged)", err)
	}
	restoredEntries, err := listContents(stagingDir)
	if err != nil {
		return "", err
	}
	if len(oldEntries) > 0 {
		oldDataDir, err = os.MkdirTemp(dir, raftnode.BeforeRestorePrefix+time.Now().UTC().Format("20060102T150405Z")+"-")
		if err != nil {
			return "", fmt.Errorf("creating a directory for the old data: %w", err)
		}
		if err := moveEntries(oldEntries, dir, oldDataDir); err != nil {
			return "", err
		}
	}
	return oldDataDir, moveEntries(restoredEntries, stagingDir, dir)
}

// listContents returns the entries of dir that hold a queue node's data, skipping lost+found and the
// directories of earlier restores and rejoins.
func listContents(dir string) ([]os.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("listing the data directory: %w", err)
	}
	var contents []os.DirEntry
	for _, entry := range entries {
		if !raftnode.IsSetAside(entry.Name()) {
			contents = append(contents, entry)
		}
	}
	return contents, nil
}

// moveEntries renames entries from one directory into another, and syncs both.
func moveEntries(entries []os.DirEntry, srcDir, dstDir string) error {
	for _, entry := range entries {
		if err := os.Rename(filepath.Join(srcDir, entry.Name()), filepath.Join(dstDir, entry.Name())); err != nil {
			return fmt.Errorf("moving the data (repeat the restore before you start the node): %w", err)
		}
	}
	return errors.Join(syncDir(dstDir), syncDir(srcDir))
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err == nil {
		err = errors.Join(dir.Sync(), dir.Close())
	}
	if err != nil {
		return fmt.Errorf("syncing %s: %w", path, err)
	}
	return nil
}
