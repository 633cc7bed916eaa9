package httpserver

import (
	"encoding/binary"
	"net/http"
	"time"
)

// silentConnTimeout is how long a new connection may wait before it sends its first byte, as in nginx. Browsers and
// connection pools connect in advance. With TLS, it applies both before and after the handshake.
const silentConnTimeout = 60 * time.Second

// awaitFirstByte waits until a silent connection has sent something, which it leaves in c.readAhead. net/http and
// the TLS handshake get the connection only then, because their timeouts start at once.
func (p *fastPath) awaitFirstByte(c *conn) (arrived bool) {
	if len(c.readAhead) == 0 {
		_ = c.SetReadDeadline(time.Now().Add(p.server.silentTimeout)) // fails only if closed, and then so does the read
		if c.fillReadAhead() != nil {
			return false
		}
	}
	p.server.conns.setState(c, http.StateNew) // ends the silence, and makes a shutdown wait for the request
	return true
}

// fillReadAhead reads from the socket until it can add something to c.readAhead.
func (c *conn) fillReadAhead() error {
	buffer := readBuffers.Get().(*[FastPathBufferSize]byte)
	defer readBuffers.Put(buffer)
	n, err := c.readSocket(buffer[:])
	c.bytesRead.Add(int64(n))
	c.readAhead = append(c.readAhead, buffer[:n]...)
	return err
}

// readHandshake is Read during the TLS handshake. It stops at the end of each record, so that whatever follows the
// handshake stays in c.readAhead. Inside crypto/tls, awaitFirstByte could not see it.
func (c *conn) readHandshake(p []byte) (int, error) {
	const recordHeaderBytes = 5 // type, version and length
	for len(c.readAhead) == 0 || (c.recordBytesLeft == 0 && len(c.readAhead) < recordHeaderBytes) {
		if err := c.fillReadAhead(); err != nil {
			return 0, err
		}
	}
	if c.recordBytesLeft == 0 {
		c.recordBytesLeft = recordHeaderBytes + int(binary.BigEndian.Uint16(c.readAhead[3:]))
	}
	n := c.takeReadAhead(&c.readAhead, p[:min(len(p), c.recordBytesLeft)])
	c.recordBytesLeft -= n
	return n, nil
}

// markSilent records that a connection has finished its TLS handshake, and has yet to begin a request.
func (ct *connTracker) markSilent(c *conn) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	if !c.evicted {
		c.unlink()
		ct.linkSilent(c)
	}
}

// linkSilent adds c to the list of silent connections. ct.mu must be held.
func (ct *connTracker) linkSilent(c *conn) {
	c.acceptedAt = time.Now()
	c.bytesReadAtSilence = c.bytesRead.Load()
	c.linkBefore(&ct.silentList)
}

// silentConns yields the connections that have not begun their first request, oldest first. ct.mu must be held.
func (ct *connTracker) silentConns(yield func(*conn) bool) {
	for c := ct.silentList.next; c != &ct.silentList; c = c.next {
		if c.bytesRead.Load() == c.bytesReadAtSilence && !yield(c) {
			return
		}
	}
}

// closeSilent closes the connections that have not begun their first request.
func (ct *connTracker) closeSilent() {
	var silent []*conn
	ct.mu.Lock()
	for c := range ct.silentConns {
		silent = append(silent, c)
	}
	ct.mu.Unlock()
	for _, c := range silent {
		if !c.hasUnreadInput() {
			ct.closeUnlessActive(c)
		}
	}
}
