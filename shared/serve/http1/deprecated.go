package http1

import (
	"io"
	"net"
	"sync/atomic"
)

// Whole returns the content of a body that is already in memory, and otherwise nil. It is the former name of
// BufferedBody.
//
// Deprecated: Use BufferedBody.
func Whole(body io.ReadCloser) []byte {
	return BufferedBody(body)
}

// NewAnswer returns a writer for one response on conn. If shuttingDown is set, the response has "Connection:
// close". It is the former name of NewResponseWriter.
//
// Deprecated: Use NewResponseWriter.
func NewAnswer(conn net.Conn, shuttingDown *atomic.Bool) *Answer {
	return NewResponseWriter(conn, shuttingDown)
}

// Field parses a line of the form `Name: value`, and returns the name in canonical form. It is the former
// name of ParseField.
//
// Deprecated: Use ParseField.
func Field(line string) (name, value string, ok bool) {
	return ParseField(line)
}

// Printable reports whether s contains only visible ASCII characters, spaces and tabs. It is the former name
// of IsPrintable.
//
// Deprecated: Use IsPrintable.
func Printable(s string) bool {
	return IsPrintable(s)
}

// Length parses a Content-Length, and returns -1 unless it has 1 to 15 decimal digits. It is the former name
// of ParseContentLength.
//
// Deprecated: Use ParseContentLength.
func Length(digits string) (length int64) {
	return ParseContentLength(digits)
}
