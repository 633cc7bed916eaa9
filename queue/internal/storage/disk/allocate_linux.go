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
	// The zeros are the default mode and the offset.
	err = syscall.Fallocate(int(f.Fd()), 0, 0, size)
	if errors.Is(err, syscall.EOPNOTSUPP) {
		err = writeZeros(f, size)
	}
	if err != nil {
		return fmt.Errorf("allocating: %w", err)
	}
	return nil
}

// blockSize returns the unit of the block counts in s. That is Frsize, unless the file system leaves it 0.
// Bsize is the preferred I/O size, which is much larger on shared file systems such as virtiofs.
func blockSize(s *syscall.Statfs_t) int64 {
	if s.Frsize > 0 {
		return s.Frsize
	}
	return s.Bsize
}
