//go:build !linux

package disk

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// allocate makes a file whose blocks are really there.
func allocate(path string, size int64) (err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("making the file: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return fill(f, size)
}

// blockSize is the unit in which a file system counts its blocks.
func blockSize(s *syscall.Statfs_t) int64 { return int64(s.Bsize) }
