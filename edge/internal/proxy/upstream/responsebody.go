package upstream

import (
	"io"

	"golang.org/x/sys/unix"
)

// gatheringBody is the body of a response whose start has filled the Conn's read buffer. Its first Read adds what has
// arrived beyond that buffer, so that the caller's connection gets both in one write. A larger buffer would do the same,
// but every idle connection would keep it.
type gatheringBody struct {
	source      io.Reader // reads from conn.reader
	conn        *Conn
	hasGathered bool
	err         error // of the added read, for the next Read: the bytes before it must reach the caller first
}

func (c *Conn) gather(source io.Reader) *gatheringBody {
	return &gatheringBody{source: source, conn: c}
}

// Read implements io.Reader. It never waits once it has read something.
func (b *gatheringBody) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.source.Read(p)
	if err == nil && !b.hasGathered && n < len(p) && b.conn.isReadable() {
		var added int
		added, b.err = b.source.Read(p[n:])
		n += added
	}
	b.hasGathered = true
	return n, err
}

// Close does nothing. The connection is closed unless the body was read to its end.
func (b *gatheringBody) Close() error { return nil }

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
