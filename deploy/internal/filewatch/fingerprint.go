package filewatch

import (
	"hash/crc32"
	"io"
	"os"
)

// fingerprintBytes is how much of a file's end a fingerprint covers.
const fingerprintBytes = 512

// fingerprint identifies the end of a file, to tell an append from a rewrite.
type fingerprint struct {
	size int64
	sum  uint32
}

// takeFingerprint returns the fingerprint of a regular file's first size bytes, or the zero value on any error.
func takeFingerprint(path string, size int64) fingerprint {
	file, err := os.Open(path)
	if err != nil {
		return fingerprint{}
	}
	defer file.Close()
	n := min(size, fingerprintBytes)
	sum := crc32.NewIEEE()
	if copied, _ := io.Copy(sum, io.NewSectionReader(file, size-n, n)); copied < n {
		return fingerprint{}
	}
	return fingerprint{size: size, sum: sum.Sum32()}
}

// extendedTo reports whether the file, now size bytes long, has grown and kept its former end.
func (f fingerprint) extendedTo(path string, size int64) bool {
	return f.size > 0 && size > f.size && takeFingerprint(path, f.size) == f
}
