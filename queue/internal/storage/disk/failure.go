package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// writeFailureMarker names a file in the data directory. Its presence means that what the kernel's page cache
// holds for the directory's files may differ from what is on disk.
const writeFailureMarker = "distrusted"

// IsDiskError reports whether err is an I/O error or a full disk.
func IsDiskError(err error) bool { return errors.Is(err, syscall.EIO) || IsFull(err) }

// MarkWriteFailure records that a write to a data directory has failed, so that EvictPageCacheIfWriteFailed
// discards the cached data later. After a failed write, the kernel marks the affected pages clean and keeps
// serving them to readers, although they are not on disk. On ext4, the data may be lost even if the same
// bytes are written and synced again.
//
// The marker is not synced: only a crash of the machine can lose it, and that also clears the page cache.
func MarkWriteFailure(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, writeFailureMarker), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("creating the write failure marker: %w", err)
	}
	return f.Close()
}

// EvictPageCacheIfWriteFailed evicts the directory's files from the page cache if MarkWriteFailure was called on it, so
// that later reads see what is on disk. It then removes the marker. No process may have the files in use.
func EvictPageCacheIfWriteFailed(dir string) (wasMarked bool, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false, fmt.Errorf("opening the data directory: %w", err)
	}
	defer func() { _ = root.Close() }() // nothing was written through it
	if _, err := root.Stat(writeFailureMarker); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	err = fs.WalkDir(root.FS(), ".", func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrPermission) {
			return nil // skip directories of other users, such as lost+found
		}
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		return dropPageCache(root, path)
	})
	if err == nil {
		err = root.Remove(writeFailureMarker)
	}
	if err != nil {
		return true, fmt.Errorf("dropping the data directory's cached pages after a failed write: %w", err)
	}
	return true, nil
}
