// Package atomicfile replaces files atomically, so that a reader sees either the old or the new content in
// full.
package atomicfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Write replaces the file at path with one that only the owner can read. It writes path.new first, so only
// one goroutine may write a given path at a time. Write does not sync, so a power loss may lose the content.
func Write(path string, content []byte) error {
	if err := os.WriteFile(path+".new", content, 0o600); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		return fmt.Errorf("putting %s in place: %w", path, err)
	}
	return nil
}

// WriteSync is like Write, but the file has either its old or its new content even after a power loss.
func WriteSync(path string, content []byte) error { return WriteSyncWith(path, content, nil) }

// WriteSyncWith is like WriteSync, and calls prepare with the temporary file's path before the file is synced and
// renamed, for example to change its owner. prepare may be nil.
func WriteSyncWith(path string, content []byte, prepare func(temporary string) error) error {
	tempPath := path + ".new"
	// Remove a temporary file left by a killed process, because prepare may have given it to another user.
	if err := os.Remove(tempPath); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	file, err := os.OpenFile(tempPath, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	_, err = file.Write(content)
	if err == nil && prepare != nil {
		err = prepare(tempPath)
	}
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	if err := os.Rename(tempPath, path); err != nil {
		return fmt.Errorf("putting %s in place: %w", path, err)
	}
	syncDir(filepath.Dir(path))
	return nil
}

// syncDir makes a rename durable. Some file systems cannot sync a directory, so errors are ignored.
func syncDir(path string) {
	dir, err := os.Open(path)
	if err != nil {
		return
	}
	_ = dir.Sync()
	_ = dir.Close()
}
