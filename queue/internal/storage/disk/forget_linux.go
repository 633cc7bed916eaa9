package disk

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// byteRange is a part of a file.
type byteRange struct{ from, length int64 }

// forget removes a file from the kernel's cache, so that the next read gets what the disk has.
func forget(root *os.Root, path string) error {
	f, err := root.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_ = f.Sync() // only what is written can be forgotten; and what cannot be written was promised to nobody
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return err
	}
	lost, err := lostRanges(f)
	if err != nil || len(lost) == 0 {
		return err
	}
	if err := zero(root, path, lost); err != nil {
		return fmt.Errorf("clearing the blocks of %s which never reached the disk: %w", path, err)
	}
	return nil
}

// lostRanges finds the blocks of a forgotten file whose first write has failed. Some kernels keep such a block on
// ext4's list of delayed writes, and answer each read with EIO until the next mount. The disk has nothing for the
// block. An unreadable block which the disk does have is no lost range, and stays an error for the file's reader.
func lostRanges(f *os.File) ([]byteRange, error) {
	delayed, err := delayedRanges(f)
	if err != nil {
		return nil, err
	}
	var lost []byteRange
	for _, r := range delayed {
		for at := r.from; at < r.from+r.length; at += int64(os.Getpagesize()) {
			if _, err := f.ReadAt(make([]byte, 1), at); errors.Is(err, unix.EIO) {
				lost = append(lost, byteRange{at, min(int64(os.Getpagesize()), r.from+r.length-at)})
			}
		}
	}
	return lost, nil
}

// zero makes ranges of a file read as zeros, and keeps their blocks reserved.
func zero(root *os.Root, path string, ranges []byteRange) error {
	f, err := root.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	for _, r := range ranges {
		err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_ZERO_RANGE|unix.FALLOC_FL_KEEP_SIZE, r.from, r.length)
		if err != nil {
			return err
		}
	}
	return f.Sync()
}

// extentMap is struct fiemap of linux/fiemap.h, with room for some extents.
type extentMap struct {
	start, length          uint64
	flags, mapped, room, _ uint32
	extents                [64]struct {
		logical, physical, length uint64
		_                         [2]uint64
		flags                     uint32
		_                         [3]uint32
	}
}

// delayedRanges lists the parts of a file for which the file system names no place on the disk yet.
func delayedRanges(f *os.File) ([]byteRange, error) {
	const (
		ioctlFiemap   = 0xc020660b // FS_IOC_FIEMAP
		extentLast    = 0x1        // FIEMAP_EXTENT_LAST
		extentDelayed = 0x4        // FIEMAP_EXTENT_DELALLOC
	)
	var delayed []byteRange
	for start := uint64(0); ; {
		m := extentMap{start: start, length: ^uint64(0)}
		m.room = uint32(len(m.extents))
		//nolint:gosec // x/sys has no call for this request
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), ioctlFiemap, uintptr(unsafe.Pointer(&m)))
		if errno == unix.EIO {
			return nil, fmt.Errorf("listing the extents of %s: %w", f.Name(), errno)
		}
		if errno != 0 || m.mapped == 0 { // many file systems have no such list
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
