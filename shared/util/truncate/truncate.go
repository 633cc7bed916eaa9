// Package truncate shortens text for display, without splitting a character.
package truncate

import "unicode/utf8"

const ellipsis = "…"

// Bytes returns s if it has at most limit bytes. Otherwise it returns the characters that fit, followed by an ellipsis.
func Bytes(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	end := limit
	for end > 0 && end > limit-utf8.UTFMax+1 && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end] + ellipsis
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
