// Package digest hashes formatted values, for digests that are stored or that programs compare with each other.
package digest

import (
	"crypto/sha256"
	"fmt"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/rangetable"
)

// knownRunes are those of the Unicode version with which the first digests were stored. It must never change.
var knownRunes = rangetable.Assigned("15.0.0")

// Sumf returns the SHA-256 of the formatted values. Text and bytes in them must be quoted with %q.
//
// %q escapes the runes that Unicode has not assigned, so its result changes with the version of Go. Sumf goes on
// escaping the runes that were added later.
func Sumf(format string, values ...any) [sha256.Size]byte {
	formatted := fmt.Sprintf(format, values...)
	escaped := make([]byte, 0, len(formatted))
	for _, r := range formatted {
		switch {
		case r < utf8.RuneSelf || unicode.Is(knownRunes, r):
			escaped = utf8.AppendRune(escaped, r)
		case r <= 0xffff:
			escaped = fmt.Appendf(escaped, `\u%04x`, r)
		default:
			escaped = fmt.Appendf(escaped, `\U%08x`, r)
		}
	}
	return sha256.Sum256(escaped)
}
