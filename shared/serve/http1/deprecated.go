package http1

import (
	"io"
	"net"
	"sync/atomic"
)

// Whole is the former name of BufferedBody.
//
// Deprecated: Use BufferedBody.
func Whole(body io.ReadCloser) []byte {
	return BufferedBody(body)
}

// Answer is the former name of ResponseWriter.
//
// Deprecated: Use ResponseWriter.
type Answer = ResponseWriter

// NewAnswer is the former name of NewResponseWriter.
//
// Deprecated: Use NewResponseWriter.
func NewAnswer(conn net.Conn, shuttingDown *atomic.Bool) *Answer {
	return NewResponseWriter(conn, shuttingDown)
}

// Field is the former name of ParseField.
//
// Deprecated: Use ParseField.
func Field(line string) (name, value string, ok bool) {
	return ParseField(line)
}

// Printable is the former name of IsPrintable.
//
// Deprecated: Use IsPrintable.
func Printable(s string) bool {
	return IsPrintable(s)
}

// Length is the former name of ParseContentLength.
//
// Deprecated: Use ParseContentLength.
func Length(digits string) (length int64) {
	return ParseContentLength(digits)
}

// Requests is the former name of RequestParser.
//
// Deprecated: Use RequestParser.
type Requests = RequestParser

// Responses is the former name of ResponseParser.
//
// Deprecated: Use ResponseParser.
type Responses = ResponseParser
