package httpserver

import (
	"bytes"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// partialRequestTimeout is how long the fast path waits for the rest of a request that did not arrive in one read.
// Many clients write the header and the body separately, and a network delivers them in segments.
const partialRequestTimeout = 50 * time.Millisecond

// readBuffers pools the memory of readBuffer.
var readBuffers = sync.Pool{New: func() any { return new([FastPathBufferSize]byte) }}

// readBuffer is the read buffer of a fast path connection. The zero value borrows its memory at the first read.
type readBuffer struct {
	memory *[FastPathBufferSize]byte
	// holdsBody is true once a handler was given a body that may point into memory. The handler may keep that body, so
	// the memory must never go to another connection.
	holdsBody bool
}

// readFrom reads once. The result is valid until the next read or release.
func (b *readBuffer) readFrom(r io.Reader) ([]byte, error) {
	if b.memory == nil {
		b.memory = readBuffers.Get().(*[FastPathBufferSize]byte)
	}
	n, err := r.Read(b.memory[:])
	return b.memory[:n], err
}

// release returns the memory to the pool, unless it holds a body.
func (b *readBuffer) release() {
	if b.memory != nil && !b.holdsBody {
		readBuffers.Put(b.memory)
		b.memory = nil
	}
}

// largeBuffers pools the buffers for requests that exceed FastPathBufferSize. No handler ever sees one.
var largeBuffers = sync.Pool{New: func() any { return new([MaxFastPathRequestBytes]byte) }}

// maxHeaderBytes returns the size of the largest header that the fast path serves. net/http accepts every header up
// to that size, and decides about larger ones.
func (p *fastPath) maxHeaderBytes() int {
	return max(p.server.options.MaxHeaderBytes, FastPathBufferSize)
}

// readRequest parses the simple request that input begins with, and waits briefly if a part of it is missing. It
// returns the request, its size, and the bytes that were read beyond it. If net/http must serve the request, r is nil
// and unparsed has all that was read.
func (p *fastPath) readRequest(
	ctx *requestContext, parser *http1.RequestParser, input []byte,
) (r *http.Request, size int, unparsed []byte) {
	var largeBuffer *[MaxFastPathRequestBytes]byte
	var deadline time.Time
	r, size = parser.Read(ctx, input)
	for r == nil && size > 0 && size <= MaxFastPathRequestBytes {
		if deadline.IsZero() {
			deadline = time.Now().Add(partialRequestTimeout)
			p.server.conns.setState(ctx.conn, http.StateNew) // prevents an eviction, and makes a shutdown wait
		}
		if size > cap(input) {
			largeBuffer = largeBuffers.Get().(*[MaxFastPathRequestBytes]byte)
			input = append(largeBuffer[:0], input...)
		}
		input = ctx.conn.readMore(input, size, deadline)
		if len(input) < size {
			break
		}
		r, size = parser.Read(ctx, input)
	}
	unparsed = input
	if r != nil {
		unparsed = input[size:]
	}
	if largeBuffer != nil { // nothing may point into it when another connection takes it
		if r != nil {
			parser.SetBody(bytes.Clone(http1.BodyOf(r)))
		}
		unparsed = append([]byte(nil), unparsed...) // unlike bytes.Clone, keeps no reference if it is empty
		largeBuffers.Put(largeBuffer)
	}
	return r, size, unparsed
}

// readMore extends input, within its capacity, until it has at least size bytes or the deadline passes.
func (c *conn) readMore(input []byte, size int, deadline time.Time) []byte {
	if c.SetReadDeadline(deadline) != nil {
		return input
	}
	// The next read repeats any error.
	n, _ := io.ReadAtLeast(c.stream(), input[len(input):cap(input)], size-len(input))
	_ = c.SetReadDeadline(time.Time{})
	return input[:len(input)+n]
}
