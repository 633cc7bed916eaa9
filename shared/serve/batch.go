package serve

import (
	"net"
	"runtime"
	"sync"
	"time"
)

const (
	// maxBatchBytes is the most output that a batchingConn holds back.
	maxBatchBytes = 8 << 10
	// batchCloseTimeout is how long Close waits for the peer to accept that output.
	batchCloseTimeout = time.Second
)

var batchBuffers = sync.Pool{New: func() any { return new([maxBatchBytes]byte) }}

// batchingConn is the socket below a TLS connection. Once the connection speaks HTTP/2, it combines small writes
// that follow each other closely. net/http writes the header and the body of every response separately, and those
// system calls are the largest part of its cost.
//
// No timer is involved: a batch is sent as soon as the goroutines that are ready to run have had their turn. To the
// writer, the batch is like more space in the socket's buffer. If the peer stops reading, the next Write blocks
// until its deadline.
type batchingConn struct {
	*conn

	mu       sync.Mutex // guards the fields below, and is held while the socket is written
	batch    []byte     // from batchBuffers; nil if nothing is held back
	writeErr error      // the first error in sending a batch
}

// Write implements net.Conn.
func (b *batchingConn) Write(p []byte) (int, error) {
	if !b.isHTTP2.Load() {
		return b.conn.Write(p)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.writeErr != nil:
		return 0, b.writeErr
	case len(b.batch)+len(p) > maxBatchBytes:
		b.send(p)
		if b.writeErr != nil {
			return 0, b.writeErr
		}
		return len(p), nil
	case b.batch == nil:
		b.batch = batchBuffers.Get().(*[maxBatchBytes]byte)[:0] // the pool holds only this type
		go func() {
			runtime.Gosched()
			b.flush()
		}()
	}
	b.batch = append(b.batch, p...)
	return len(p), nil
}

// flush sends the batch, if there is one.
func (b *batchingConn) flush() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.batch != nil {
		b.send(nil)
	}
}

// send writes the batch followed by p. b.mu must be held.
func (b *batchingConn) send(p []byte) {
	pieces := net.Buffers{b.batch, p}
	_, b.writeErr = pieces.WriteTo(b.TCPConn)
	if b.batch != nil {
		batchBuffers.Put((*[maxBatchBytes]byte)(b.batch[:maxBatchBytes]))
		b.batch = nil
	}
}

// Close implements net.Conn. It first sends the batch, which ends with TLS's closing alert.
func (b *batchingConn) Close() error {
	if b.isHTTP2.Load() && b.SetWriteDeadline(time.Now().Add(batchCloseTimeout)) == nil {
		b.flush()
	}
	return b.conn.Close()
}
