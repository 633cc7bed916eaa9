package upstream

import (
	"errors"
	"io"
	"net/http"

	"golang.org/x/sys/unix"
)

// streamBody returns the body of resp, whose header has just been read. wasBufferFull is true if the start of the
// response has filled the read buffer. Closing the body does nothing: the connection is closed unless the body was read
// to its end.
func (c *Conn) streamBody(resp *http.Response, wasBufferFull bool) io.ReadCloser {
	var source io.Reader = c.reader
	if wasBufferFull {
		source = &gatheringReader{conn: c}
	}
	switch {
	case len(resp.TransferEncoding) > 0:
		c.chunkedBody = chunkedBody{reader: source, response: resp}
		return &c.chunkedBody
	case resp.ContentLength >= 0:
		return &fixedLengthBody{io.LimitedReader{R: source, N: resp.ContentLength}}
	}
	return io.NopCloser(source)
}

// fixedLengthBody is the body of a response with a Content-Length.
type fixedLengthBody struct{ rest io.LimitedReader }

// Read returns io.EOF together with the last bytes, and io.ErrUnexpectedEOF if the connection ends before them.
func (b *fixedLengthBody) Read(p []byte) (int, error) {
	n, err := b.rest.Read(p)
	switch {
	case b.rest.N == 0:
		return n, io.EOF
	case errors.Is(err, io.EOF):
		return n, io.ErrUnexpectedEOF
	}
	return n, err
}

func (b *fixedLengthBody) Close() error { return nil }

// gatheringReader reads from a Conn whose buffer was full. Its first Read adds what has arrived beyond that buffer, so
// that the caller's connection gets both in one write. A larger buffer would do the same, but every idle connection
// would keep it.
type gatheringReader struct {
	conn        *Conn
	hasGathered bool
	err         error // of the added read, for the next Read: the bytes before it must reach the caller first
}

// Read implements io.Reader. It never waits once it has read something.
func (g *gatheringReader) Read(p []byte) (int, error) {
	if g.err != nil {
		return 0, g.err
	}
	n, err := g.conn.reader.Read(p)
	if err == nil && !g.hasGathered && n < len(p) && g.conn.isReadable() {
		var added int
		added, g.err = g.conn.reader.Read(p[n:])
		n += added
	}
	g.hasGathered = true
	return n, err
}

// isReadable reports whether a read is certain not to block. It does not peek, because that would consume the error
// of a reset.
func (c *Conn) isReadable() (isReadable bool) {
	if c.idleChecker.rawConn == nil || c.pool.options.TLS != nil { // only a part of a record may have arrived
		return false
	}
	_ = c.idleChecker.rawConn.Control(func(fd uintptr) { // fails only for a closed connection
		ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		isReadable = ready > 0
	})
	return isReadable
}
