//go:build !linux

package wal

import "os"

// datasync flushes f to disk. It stands in for Linux's fdatasync.
func datasync(f *os.File) error { return f.Sync() }

// preallocate sets the size of f. Unlike the Linux version, it does not reserve disk blocks.
func preallocate(f *os.File, size int64) error { return f.Truncate(size) }
