// Package callid makes and reads the ids of async calls, runs and schedules.
package callid

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
)

// ID is a call's element id: a UUIDv7, lower case wherever it is shown.
type ID [16]byte

// ErrInvalid says that a text is no element id.
var ErrInvalid = errors.New("an element id is 36 characters: 8-4-4-4-12 hexadecimal digits")

// New mints an id. Ids of one edge sort by the time they were minted.
func New() (ID, error) {
	id, err := uuid.NewV7()
	if err != nil {
		return ID{}, fmt.Errorf("minting an element id: %w", err)
	}
	return ID(id), nil
}

// Parse reads the canonical form, in either case.
func Parse(s string) (ID, error) {
	if len(s) != 36 {
		return ID{}, ErrInvalid // uuid.Parse would also take braces, a urn prefix or no dashes
	}
	id, err := uuid.Parse(s)
	if err != nil {
		return ID{}, ErrInvalid
	}
	return ID(id), nil
}

// Time returns when the id was minted, to the millisecond.
func (id ID) Time() time.Time {
	return time.UnixMilli(int64(binary.BigEndian.Uint64(id[:8]) >> 16)) //nolint:gosec // 48 bits
}

func (id ID) String() string { return uuid.UUID(id).String() }
