package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// distrustFile lies in a data directory whose files the kernel may have in another form than the disk.
const distrustFile = "distrusted"

// Failed says whether an error is one of the disk.
func Failed(err error) bool { return errors.Is(err, syscall.EIO) || Full(err) }

// Distrust notes that a write to a data directory has failed. The kernel keeps such data, takes it for written, and
// gives it to whoever reads the file, until the power goes. On ext4 it may be lost even if the same bytes are written
// once more, and synced.
//
// The note itself is not synced: when the power goes, what it warns of goes, too.
func Distrust(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, distrustFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("noting that a write has failed: %w", err)
	}
	return f.Close()
}

// Reread lets the kernel forget the files of a distrusted data directory, so that whoever opens them next reads what
// the disk has. No process may use them. reread says whether that was necessary.
func Reread(dir string) (reread bool, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false, fmt.Errorf("opening the data directory: %w", err)
	}
	defer func() { _ = root.Close() }() // nothing was written through it
	if _, err := root.Stat(distrustFile); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	err = fs.WalkDir(root.FS(), ".", func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrPermission) {
			return nil // lost+found is not ours
		}
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		return forget(root, path)
	})
	if err == nil {
		err = root.Remove(distrustFile)
	}
	if err != nil {
		return true, fmt.Errorf("reading the data directory anew after a failed write: %w", err)
	}
	return true, nil
}
