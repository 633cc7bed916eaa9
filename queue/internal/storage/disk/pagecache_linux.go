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

// dropPageCache evicts a file from the page cache, so that the next read comes from the disk.
func dropPageCache(root *os.Root, path string) error {
	f, err := root.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_ = f.Sync() // only clean pages can be evicted; data that fails to sync was never acknowledged
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return err
	}
	lost, err := findLostRanges(f)
	if err != nil || len(lost) == 0 {
		return err
	}
	if err := zeroRanges(root, path, lost); err != nil {
		return fmt.Errorf("clearing the blocks of %s which never reached the disk: %w", path, err)
	}
	return nil
}

// findLostRanges returns the blocks of an evicted file whose first write failed. Some kernels leave such a
// block marked for delayed allocation in ext4, and fail every read of it with EIO until the next mount.
// Nothing was ever stored for it. An unreadable block that is allocated on disk is not included, and remains
// an error for its reader.
func findLostRanges(f *os.File) ([]byteRange, error) {
	delayed, err := findDelayedRanges(f)
	if err != nil {
		return nil, err
	}
	var lost []byteRange
	for _, r := range delayed {
		for offset := r.offset; offset < r.offset+r.length; offset += int64(os.Getpagesize()) {
			if _, err := f.ReadAt(make([]byte, 1), offset); errors.Is(err, unix.EIO) {
				lost = append(lost, byteRange{offset, min(int64(os.Getpagesize()), r.offset+r.length-offset)})
			}
		}
	}
	return lost, nil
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
	start, length              uint64
	flags, mapped, capacity, _ uint32
	extents                    [64]struct {
		logical, physical, length uint64
		_                         [2]uint64
		flags                     uint32
		_                         [3]uint32
	}
}

// findDelayedRanges returns the parts of a file for which no disk blocks have been allocated yet.
func findDelayedRanges(f *os.File) ([]byteRange, error) {
	const (
		ioctlFiemap   = 0xc020660b // FS_IOC_FIEMAP
		extentLast    = 0x1        // FIEMAP_EXTENT_LAST
		extentDelayed = 0x4        // FIEMAP_EXTENT_DELALLOC
	)
	var delayed []byteRange
	for start := uint64(0); ; {
		m := extentMap{start: start, length: ^uint64(0)}
		m.capacity = uint32(len(m.extents))
		//nolint:gosec // x/sys has no call for this request
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), ioctlFiemap, uintptr(unsafe.Pointer(&m)))
		if errno == unix.EIO {
			return nil, fmt.Errorf("listing the extents of %s: %w", f.Name(), errno)
		}
		if errno != 0 || m.mapped == 0 { // many file systems do not support FIEMAP
			return delayed, nil
		}
		for _, e := range m.extents[:m.mapped] {
			if e.flags&extentDelayed != 0 {
				delayed = append(delayed, byteRange{int64(e.logical), int64(e.length)})
			}
			if e.flags&extentLast != 0 || e.logical+e.length <= start {
				return delayed, nil
			}
			start = e.logical + e.length
		}
	}
}
