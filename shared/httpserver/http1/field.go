// Package http1 parses and writes simple HTTP/1.1 messages faster than net/http. A simple message uses only
// the forms that nearly all messages use and that no two parsers can interpret differently. Any other message
// is left to net/http.
package http1

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"net/http"
	"net/textproto"
	"strings"
)

// headerParser parses header fields, reusing its memory from one message to the next.
type headerParser struct {
	header http.Header
	// valueStorage backs the value slices of header, so that they need no allocation each.
	valueStorage []string
}

// maxReusedFields is the number of fields in the largest header whose memory is reused. A larger header is
// not kept, because a Go map never shrinks.
const maxReusedFields = 32

// parse parses lineCount header lines, each ending in CRLF. It returns nil if cutField rejects a line or
// accept rejects a field.
func (p *headerParser) parse(lines string, lineCount int, accept func(name, value string) bool) http.Header {
	if p.header == nil || len(p.header) > maxReusedFields {
		p.header = make(http.Header, lineCount)
	}
	if lineCount > len(p.valueStorage) || len(p.valueStorage) > maxReusedFields {
		p.valueStorage = make([]string, lineCount)
	}
	header, values := p.header, p.valueStorage
	clear(header)
	var seenNames uint64 // a Bloom filter, which spares most fields the lookup of an earlier value
	for i := 0; lines != ""; i++ {
		name, value, rest := cutField(lines)
		if name == "" || !strings.HasPrefix(rest, "\r\n") || !accept(name, value) {
			return nil
		}
		lines = rest[len("\r\n"):]
		nameBit := uint64(1) << ((uint(len(name)) + 5*uint(name[len(name)-1])) % 64)
		if seenNames&nameBit != 0 && header[name] != nil {
			header[name] = append(header[name], value)
			continue
		}
		seenNames |= nameBit
		values[i] = value
		header[name] = values[i : i+1 : i+1]
	}
	return header
}

// findHeaderEnd returns the offset of the first empty line in b, and the number of lines before it. The
// offset is -1 if there is no empty line.
func findHeaderEnd(b []byte) (offset, lineCount int) {
	for ; ; lineCount++ {
		n := bytes.IndexByte(b[offset:], '\n')
		if n < 0 {
			return -1, 0
		}
		if n == 1 && b[offset] == '\r' && offset > 0 {
			return offset, lineCount
		}
		offset += n + 1
	}
}

// cutLine returns the first line without its CRLF, and the rest. If that line does not end in CRLF, it
// returns all the input as the line, so that the caller rejects it because of the bare line feed.
func cutLine(lines string) (line, rest string) {
	n := strings.IndexByte(lines, '\n')
	if n < 1 || lines[n-1] != '\r' {
		return lines, ""
	}
	return lines[:n-1], lines[n+1:]
}

// trimBlanks removes leading and trailing spaces and tabs.
func trimBlanks(s string) string {
	for s != "" && (s[0] == ' ' || s[0] == '\t') {
		s = s[1:]
	}
	for s != "" && (s[len(s)-1] == ' ' || s[len(s)-1] == '\t') {
		s = s[:len(s)-1]
	}
	return s
}

// The classes of the characters that a field name may contain.
const (
	lowerCase uint8 = 1 << iota
	upperCase
	digit
	hyphen
)

// nameCharClasses has the class of each character, or 0 if a field name must not contain it.
var nameCharClasses = func() (classes [256]uint8) {
	for c := 'a'; c <= 'z'; c++ {
		classes[c] = lowerCase
		classes[c-'a'+'A'] = upperCase
	}
	for c := '0'; c <= '9'; c++ {
		classes[c] = digit
	}
	classes['-'] = hyphen
	return classes
}()

// cutField parses the field at the start of s, whose value ends before the first byte that is not printable. It
// returns an empty name if s does not start with a valid name and a colon.
func cutField(s string) (name, value, rest string) {
	colon, wrongCase, wrongCasesSeen := 0, lowerCase, uint8(0)
	for ; colon < len(s) && nameCharClasses[s[colon]] != 0; colon++ {
		class := nameCharClasses[s[colon]]
		wrongCasesSeen |= class & wrongCase
		wrongCase = upperCase
		if class == hyphen {
			wrongCase = lowerCase
		}
	}
	if colon == len(s) || s[colon] != ':' {
		return "", "", s
	}
	name = s[:colon]
	rest = s[colon+1:]
	if wrongCasesSeen != 0 {
		name = textproto.CanonicalMIMEHeaderKey(name)
	}
	valueEnd := printableLen(rest)
	return name, trimBlanks(rest[:valueEnd]), rest[valueEnd:]
}

// IsPrintable reports whether s contains only visible ASCII characters, spaces and tabs.
func IsPrintable(s string) bool { return printableLen(s) == len(s) }

// printableLen returns the length of the longest prefix of s that satisfies IsPrintable.
func printableLen(s string) (n int) {
	// Skip eight bytes at a time. The lowest bit that is set in flags belongs to the first byte below ' ' or above '~'.
	const eachByte = 0x0101010101010101
	for ; n+8 <= len(s); n += 8 {
		word := binary.LittleEndian.Uint64([]byte(s[n : n+8]))
		if flags := (word | (word - ' '*eachByte) | (word + eachByte)) & (0x80 * eachByte); flags != 0 {
			n += bits.TrailingZeros64(flags) / 8
			break
		}
	}
	for n < len(s) && ((' ' <= s[n] && s[n] <= '~') || s[n] == '\t') {
		n++
	}
	return n
}

// isClose reports whether the value of a Connection field is "close".
func isClose(value string) bool {
	return len(value) == len("close") && strings.EqualFold(value, "close")
}

// isKeepAliveOrClose reports whether the value of a Connection field says only whether the connection stays open.
func isKeepAliveOrClose(value string) bool {
	return isClose(value) || strings.EqualFold(value, "keep-alive")
}

// ParseContentLength parses a Content-Length. It returns -1 unless digits is 1 to 15 decimal digits, a form that all
// parsers agree on.
func ParseContentLength(digits string) (length int64) {
	const maxDigits = 15
	if digits == "" || len(digits) > maxDigits {
		return -1
	}
	for _, c := range []byte(digits) {
		if c < '0' || c > '9' {
			return -1
		}
		length = 10*length + int64(c-'0')
	}
	return length
}

// AppendField appends one header line to b. It replaces CR and LF in the value with spaces.
func AppendField(b []byte, name, value string) []byte {
	b = append(b, name...)
	b = append(b, ": "...)
	valueStart := len(b)
	b = append(b, value...)
	if strings.IndexByte(value, '\r') >= 0 || strings.IndexByte(value, '\n') >= 0 {
		for i := valueStart; i < len(b); i++ {
			if b[i] == '\r' || b[i] == '\n' {
				b[i] = ' '
			}
		}
	}
	return append(b, "\r\n"...)
}
