// Package truncate shortens text for display, without splitting a character.
package truncate

import (
	"strings"
	"unicode/utf8"
)

const ellipsis = "…"

// Bytes returns s if it has at most limit bytes. Otherwise it returns the characters that fit, followed by an ellipsis.
func Bytes(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return Prefix(s, limit) + ellipsis
}

// Runes returns s if it has at most limit characters. Otherwise it returns that many, followed by an ellipsis.
func Runes(s string, limit int) string {
	for i := range s {
		if limit == 0 {
			return s[:i] + ellipsis
		}
		limit--
	}
	return s
}

// Width is like Runes, but the ellipsis counts towards the limit, which must be positive.
func Width(s string, limit int) string {
	if utf8.RuneCountInString(s) <= limit {
		return s
	}
	return Runes(s, limit-1)
}

// Prefix returns the characters of s that fit into limit bytes, without an ellipsis. Invalid UTF-8 stays invalid.
func Prefix[T string | []byte](s T, limit int) T {
	if len(s) <= limit {
		return s
	}
	end := limit
	for end > 0 && end > limit-utf8.UTFMax+1 && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end]
}

// ValidPrefix is like Prefix, but also drops invalid UTF-8, which a protobuf string must not contain.
func ValidPrefix(s string, limit int) string { return strings.ToValidUTF8(Prefix(s, limit), "") }
