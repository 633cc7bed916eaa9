package disk

import (
	"os"

	"golang.org/x/sys/unix"
)

// PunchHole returns a range of a file to the file system. The file keeps its size, and the range then reads as zeros.
func PunchHole(f *os.File, offset, length int64) error {
	// x/sys has no type for fpunchhole_t, but Fstore_t begins with the same layout.
	return unix.FcntlFstore(f.Fd(), unix.F_PUNCHHOLE, &unix.Fstore_t{Offset: offset, Length: length})
}
