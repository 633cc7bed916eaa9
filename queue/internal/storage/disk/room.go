package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ErrNoRoom means that a copy was not started, because it would have filled the disk.
var ErrNoRoom = errors.New("not enough disk space")

// maxMarginBytes is the most that CheckRoom keeps free beside a copy. It is enough for another log segment.
const maxMarginBytes = 16 << 20

// CheckRoom returns an error that wraps ErrNoRoom and names the missing amount, unless a copy of the given size fits
// with a margin for other writes.
func (s Space) CheckRoom(copyBytes int64) error {
	freeBytes := s.FreeBytes
	if os.Geteuid() == 0 {
		freeBytes += s.RootBytes
	}
	neededBytes := copyBytes + min(copyBytes, maxMarginBytes)
	if neededBytes <= freeBytes || s.TotalBytes <= 0 { // some network file systems report no size
		return nil
	}
	return fmt.Errorf("%w: it needs %d MiB, so free at least %d MiB more", ErrNoRoom,
		roundUpToMiB(neededBytes), roundUpToMiB(neededBytes-freeBytes))
}

func roundUpToMiB(bytes int64) int64 { return (bytes + 1<<20 - 1) >> 20 }

// AllocatedBytes returns the disk space that a file takes, or all files below a directory. Holes and files that
// cannot be examined count as 0.
func AllocatedBytes(path string) (total int64) {
	const statBlockSize = 512
	_ = filepath.WalkDir(path, func(path string, entry fs.DirEntry, _ error) error { // the function never fails
		var stat syscall.Stat_t
		if entry != nil && !entry.IsDir() && syscall.Stat(path, &stat) == nil {
			total += stat.Blocks * statBlockSize
		}
		return nil
	})
	return total
}
