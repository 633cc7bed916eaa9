package wal

import (
	"crypto/rand"
	"fmt"
)

// newSalt returns a random salt. The part that records carry is never zero, because zeros mean "no record".
func newSalt() (salt [8]byte, err error) {
	if _, err := rand.Read(salt[:]); err != nil {
		return salt, fmt.Errorf("making a salt: %w", err)
	}
	salt[0] |= 1
	return salt, nil
}
