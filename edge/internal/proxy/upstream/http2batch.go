package upstream

import (
	"net"
	"runtime"
	"sync"
)

// maxBatchBytes is the most output that a batchingConn holds back.
const maxBatchBytes = 8 << 10

var batchBuffers = sync.Pool{New: func() any { return new([maxBatchBytes]byte) }}

// batchingConn combines small writes that follow each other closely, because net/http writes every HTTP/2 frame
// separately. No timer is involved: a batch is sent as soon as the goroutines that are ready to run have had their
// turn. Close discards it, since closing an HTTP/2 connection ends its streams anyway.
type batchingConn struct {
	net.Conn

	mu       sync.Mutex // guards the fields below, and is held while the socket is written
	batch    []byte     // from batchBuffers; nil if nothing is held back
	writeErr error      // the first error in sending a batch
}

func (c *batchingConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isTooLarge := len(c.batch)+len(p) > maxBatchBytes
	if isTooLarge {
		c.sendBatch()
	}
	switch {
	case c.writeErr != nil:
		return 0, c.writeErr
	case isTooLarge:
		return c.Conn.Write(p)
	case c.batch == nil:
		c.batch = batchBuffers.Get().(*[maxBatchBytes]byte)[:0] // the pool holds only this type
		go c.sendSoon()
	}
	c.batch = append(c.batch, p...)
	return len(p), nil
}

func (c *batchingConn) sendSoon() {
	runtime.Gosched()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sendBatch()
}

// sendBatch writes what is held back. c.mu must be held.
func (c *batchingConn) sendBatch() {
	if c.batch == nil {
		return
	}
	_, c.writeErr = c.Conn.Write(c.batch)
	batchBuffers.Put((*[maxBatchBytes]byte)(c.batch[:maxBatchBytes]))
	c.batch = nil
}
