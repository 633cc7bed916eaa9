package http1

import (
	"io"
	"net"
	"sync/atomic"
)

// Whole is the former name of [BufferedBody].
//
// Deprecated: Use BufferedBody.
func Whole(body io.ReadCloser) []byte {
	return BufferedBody(body)
}

// Answer is the former name of [ResponseWriter].
//
// Deprecated: Use ResponseWriter.
type Answer = ResponseWriter

// NewAnswer is the former name of [NewResponseWriter].
//
// Deprecated: Use NewResponseWriter.
func NewAnswer(conn net.Conn, shuttingDown *atomic.Bool) *Answer {
	return NewResponseWriter(conn, shuttingDown)
}
