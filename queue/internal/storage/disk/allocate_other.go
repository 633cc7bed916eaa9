//go:build !linux

package disk

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// allocate creates a file of the given size that is not sparse.
func allocate(path string, size int64) (err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("making the file: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return writeZeros(f, size)
}

// blockSize returns the unit of the block counts in s.
func blockSize(s *syscall.Statfs_t) int64 { return int64(s.Bsize) }
