package wal

import (
	"crypto/rand"
	"fmt"
)

// newSalt returns a random salt, which tells a segment's records from leftovers in a reused file. Each record
// carries the first four bytes. They are never all zero, so that unwritten space cannot match them.
func newSalt() (salt [8]byte, err error) {
	if _, err := rand.Read(salt[:]); err != nil {
		return salt, fmt.Errorf("making a salt: %w", err)
	}
	salt[0] |= 1
	return salt, nil
}
