package disk

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// byteRange is a part of a file.
type byteRange struct{ offset, length int64 }

// dropPageCache evicts a file from the page cache, so that the next read comes from the disk. Blocks that are
// then unreadable because they never reached the disk are replaced with zeros.
func dropPageCache(root *os.Root, path string) error {
	f, err := root.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	// Sync first, because only clean pages can be evicted. A failure is ignored: writes are acknowledged to
	// clients only after a successful sync, so no acknowledged data is lost.
	_ = f.Sync()
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return err
	}
	lostRanges, err := findUnreadableUnallocatedRanges(f)
	if err != nil || len(lostRanges) == 0 {
		return err
	}
	if err := zeroRanges(root, path, lostRanges); err != nil {
		return fmt.Errorf("clearing the blocks of %s which never reached the disk: %w", path, err)
	}
	return nil
}

// findUnreadableUnallocatedRanges returns the blocks of f that never reached the disk because the first
// attempt to write them failed. f must have been evicted from the page cache. On ext4, some kernels leave
// such a block marked for delayed allocation, and fail every read of it with EIO until the next mount. An
// unreadable block that is allocated on disk may have held data, so it is not included and reading it still
// fails.
func findUnreadableUnallocatedRanges(f *os.File) ([]byteRange, error) {
	delayedRanges, err := findDelayedAllocations(f)
	if err != nil {
		return nil, err
	}
	var lostRanges []byteRange
	for _, r := range delayedRanges {
		for offset := r.offset; offset < r.offset+r.length; offset += int64(os.Getpagesize()) {
			if _, err := f.ReadAt(make([]byte, 1), offset); errors.Is(err, unix.EIO) {
				lostRanges = append(lostRanges, byteRange{offset, min(int64(os.Getpagesize()), r.offset+r.length-offset)})
			}
		}
	}
	return lostRanges, nil
}

// zeroRanges makes ranges of a file read as zeros, and keeps their blocks reserved.
func zeroRanges(root *os.Root, path string, ranges []byteRange) error {
	f, err := root.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	for _, r := range ranges {
		err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_ZERO_RANGE|unix.FALLOC_FL_KEEP_SIZE, r.offset, r.length)
		if err != nil {
			return err
		}
	}
	return f.Sync()
}

// extentMap is struct fiemap from linux/fiemap.h, followed by space for 64 extents.
type extentMap struct {
	start, length                     uint64
	flags, mappedExtents, capacity, _ uint32
	extents                           [64]struct {
		logical, physical, length uint64
		_                         [2]uint64
		flags                     uint32
		_                         [3]uint32
	}
}

// findDelayedAllocations returns the parts of a file for which no disk blocks have been allocated yet.
func findDelayedAllocations(f *os.File) ([]byteRange, error) {
	const (
		ioctlFiemap   = 0xc020660b // FS_IOC_FIEMAP
		extentLast    = 0x1        // FIEMAP_EXTENT_LAST
		extentDelayed = 0x4        // FIEMAP_EXTENT_DELALLOC
	)
	var delayedRanges []byteRange
	for start := uint64(0); ; {
		m := extentMap{start: start, length: ^uint64(0)}
		m.capacity = uint32(len(m.extents))
		//nolint:gosec // x/sys has no call for this request
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), ioctlFiemap, uintptr(unsafe.Pointer(&m)))
		if errno == unix.EIO {
			return nil, fmt.Errorf("listing the extents of %s: %w", f.Name(), errno)
		}
		if errno != 0 || m.mappedExtents == 0 { // many file systems do not support FIEMAP
			return delayedRanges, nil
		}
		for _, e := range m.extents[:m.mappedExtents] {
			if e.flags&extentDelayed != 0 {
				delayedRanges = append(delayedRanges, byteRange{int64(e.logical), int64(e.length)})
			}
			if e.flags&extentLast != 0 || e.logical+e.length <= start {
				return delayedRanges, nil
			}
			start = e.logical + e.length
		}
	}
}
