package wal

import (
	"crypto/rand"
	"fmt"
)

// newSalt returns a random salt for a segment, one file of the write-ahead log. Files are reused, and the
// salt distinguishes the segment's records from older ones left in the file. Each record carries the salt's
// first four bytes. They are never all zero, so that unwritten space cannot match them.
func newSalt() (salt [8]byte, err error) {
	if _, err := rand.Read(salt[:]); err != nil {
		return salt, fmt.Errorf("making a salt: %w", err)
	}
	salt[0] |= 1
	return salt, nil
}
