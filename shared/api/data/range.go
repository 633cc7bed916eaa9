package data

import (
	"errors"
	"math"
	"net/http"
	"strconv"
	"strings"
)

// Range is a part of a file, in bytes.
type Range struct{ Offset, Length uint64 }

// SelectRange returns the bytes of a file that a GET with this header selects, and the response status: 200
// for the whole file, 206 for a part, or 416. As RFC 9110 allows, it ignores a malformed Range and one with
// several ranges.
func SelectRange(header http.Header, etag string, size uint64) (Range, int) {
	wholeFile := Range{Length: size}
	unit, spec, _ := strings.Cut(strings.Join(header["Range"], ","), "=")
	if !strings.EqualFold(unit, "bytes") || size == 0 {
		return wholeFile, http.StatusOK
	}
	if condition, ok := header["If-Range"]; ok && strings.Join(condition, ",") != etag {
		return wholeFile, http.StatusOK
	}
	firstText, lastText, hasDash := strings.Cut(strings.TrimSpace(spec), "-")
	first, hasFirst := parseBytePosition(firstText)
	last, hasLast := parseBytePosition(lastText)
	switch {
	case firstText == "" && hasLast: // a suffix range
		first, last = size-min(last, size), size-1
	case hasFirst && hasDash && lastText == "":
		last = size - 1
	case !hasFirst || !hasLast || last < first:
		return wholeFile, http.StatusOK
	}
	if first >= size {
		return Range{}, http.StatusRequestedRangeNotSatisfiable
	}
	return Range{Offset: first, Length: min(last, size-1) - first + 1}, http.StatusPartialContent
}

// parseBytePosition parses the decimal first or last position of a byte range. A number that overflows 64
// bits yields math.MaxUint64.
func parseBytePosition(text string) (position uint64, ok bool) {
	position, err := strconv.ParseUint(text, 10, 64)
	if errors.Is(err, strconv.ErrRange) && strings.Trim(text, "0123456789") == "" {
		return math.MaxUint64, true
	}
	return position, err == nil
}
