package filewatch

import (
	"hash/crc32"
	"io"
	"os"
)

// fingerprintBytes is how many bytes at the end of a file a fingerprint covers.
const fingerprintBytes = 512

// fingerprint identifies the end of a file, to tell an append from a rewrite.
type fingerprint struct {
	size     int64  // of the whole file
	checksum uint32 // CRC-32 of its last fingerprintBytes bytes
}

// takeFingerprint returns the fingerprint that a regular file would have if it ended after size bytes, or the
// zero value on any error.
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
	return fingerprint{size: size, checksum: sum.Sum32()}
}

// wasAppendedTo reports whether the file, now size bytes long, has grown and still has the fingerprinted
// bytes at the same offset.
func (f fingerprint) wasAppendedTo(path string, size int64) bool {
	return f.size > 0 && size > f.size && takeFingerprint(path, f.size) == f
}
