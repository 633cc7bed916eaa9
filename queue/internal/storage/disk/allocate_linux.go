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
	err = syscall.Fallocate(int(f.Fd()), 0, 0, size)
	if errors.Is(err, syscall.EOPNOTSUPP) {
		err = fill(f, size)
	}
	if err != nil {
		return fmt.Errorf("allocating: %w", err)
	}
	return nil
}

// blockSize is the unit in which a file system counts its blocks. Bsize is the best size for a read, and far larger on
// file systems that come from another machine, as virtiofs does. Frsize is 0 where a file system does not say.
func blockSize(s *syscall.Statfs_t) int64 {
	if s.Frsize > 0 {
		return s.Frsize
	}
	return s.Bsize
}
