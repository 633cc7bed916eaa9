package protocol

import (
	"encoding/hex"
	"strings"
	"unicode/utf8"
)

// decodePath decodes the percent escapes of a path once, as the web server of SlimFaas for .NET (Kestrel)
// does. %2F is left encoded, so that it does not become a separator. Malformed escapes are left too, and so
// are escapes that do not form valid UTF-8, which JSON cannot carry.
func decodePath(path string) string {
	if !strings.Contains(path, "%") {
		return path
	}
	var decoded strings.Builder
	for path != "" {
		r, size := decodeEscapedRune(path)
		if size == 0 || r == '/' {
			decoded.WriteByte(path[0])
			path = path[1:]
			continue
		}
		decoded.WriteRune(r)
		path = path[size:]
	}
	return decoded.String()
}

// decodeEscapedRune decodes the percent-encoded rune at the start of s, and returns it with its length in s.
// The length is 0 if s does not start with one.
func decodeEscapedRune(s string) (r rune, size int) {
	const escapeLen = len("%00")
	var raw [utf8.UTFMax]byte
	n := 0
	for ; n < len(raw) && len(s) >= escapeLen && s[0] == '%'; n, s = n+1, s[escapeLen:] {
		if _, err := hex.Decode(raw[n:], []byte(s[1:escapeLen])); err != nil {
			break
		}
	}
	r, size = utf8.DecodeRune(raw[:n])
	if r == utf8.RuneError && size <= 1 {
		return 0, 0
	}
	return r, size * escapeLen
}
