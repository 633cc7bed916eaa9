package streams

import (
	"encoding/hex"
	"strconv"
	"strings"
)

// A message ID is the stream's generation in hexadecimal, an underscore, and the message's number with 20 digits.
const numberDigits = 20

// AppendMessageID appends the ID of a message to b.
func AppendMessageID(b []byte, generation [16]byte, number uint64) []byte {
	var buffer [numberDigits]byte
	digits := strconv.AppendUint(buffer[:0], number, 10)
	b = append(hex.AppendEncode(b, generation[:]), "_00000000000000000000"[:1+numberDigits-len(digits)]...)
	return append(b, digits...)
}

// ParseMessageID is the inverse of AppendMessageID.
func ParseMessageID(id string) (generation [16]byte, number uint64, ok bool) {
	hexDigits, digits, _ := strings.Cut(id, "_")
	if len(hexDigits) != 2*len(generation) || len(digits) != numberDigits {
		return generation, 0, false
	}
	_, hexErr := hex.Decode(generation[:], []byte(hexDigits))
	number, err := strconv.ParseUint(digits, 10, 64)
	return generation, number, hexErr == nil && err == nil
}
