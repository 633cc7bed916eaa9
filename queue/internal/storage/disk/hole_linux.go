package disk

import (
	"os"

	"golang.org/x/sys/unix"
)

// PunchHole returns a range of a file to the file system. The file keeps its size, and the range then reads as zeros.
func PunchHole(f *os.File, offset, length int64) error {
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
}
