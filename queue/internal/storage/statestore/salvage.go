package statestore

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// ExtractState writes the state file in a snapshot of the given size to dir. It ignores the snapshot's checksum, which
// cannot tell which values are damaged.
func ExtractState(snapshot io.Reader, size int64, dir string) error {
	if _, err := io.CopyN(io.Discard, snapshot, snapshotHeaderSize); err != nil {
		return fmt.Errorf("reading the snapshot's header: %w", err)
	}
	file, err := os.OpenFile(filepath.Join(dir, stateFile), os.O_CREATE|os.O_EXCL|os.O_WRONLY, fileMode)
	if err == nil {
		_, err = io.CopyN(file, snapshot, size-snapshotHeaderSize-checksumSize)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		return fmt.Errorf("extracting the state: %w", err)
	}
	return nil
}
