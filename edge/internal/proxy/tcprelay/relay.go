// Package tcprelay copies bytes between two TCP connections, and preserves half-closes and resets.
//
// Each direction holds only a small buffer, which is the cheapest way to move short messages. Once a read fills that
// buffer, the direction switches to bulk mode: splice(2) on Linux, and a large pooled buffer elsewhere.
package tcprelay

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/socket"
)

const (
	smallBufferBytes = 2 << 10
	largeBufferBytes = 64 << 10
	// halfCloseCheckInterval is the time between checks of a connection on which one direction has ended.
	halfCloseCheckInterval = 5 * time.Second
)

// Run relays until both directions have ended, either side fails, or ctx is done. It calls onData whenever bytes
// pass. The caller closes the connections afterwards.
//
// After the client has finished sending, the server may take as long as it likes to respond. After the server has
// finished, the client must keep sending, or else an idle pool that never notices the close would hold the replica.
func Run(ctx context.Context, client, server *net.TCPConn, onData func()) {
	run(ctx, client, server, onData, halfCloseCheckInterval)
}

func run(ctx context.Context, client, server *net.TCPConn, onData func(), checkInterval time.Duration) {
	r := &relay{client: client, server: server, onData: onData, checkInterval: checkInterval, done: make(chan struct{})}
	defer context.AfterFunc(ctx, r.close)()
	var upload sync.WaitGroup
	upload.Go(func() { r.runDirection(server, client) })
	r.runDirection(client, server)
	upload.Wait()
}

// relay is the state that the two directions share.
type relay struct {
	client, server *net.TCPConn
	onData         func()
	checkInterval  time.Duration

	hadData    atomic.Bool // bytes have passed since the last half-close check
	endedCount atomic.Int32
	done       chan struct{} // closed when both directions have ended
}

// errWriteFailed means that the destination accepts no more bytes.
var errWriteFailed = errors.New("write failed")

// runDirection copies from src to dst, passes on the way in which src has ended, and waits for the other direction.
func (r *relay) runDirection(dst, src *net.TCPConn) {
	err := r.copy(dst, src)
	switch {
	case errors.Is(err, io.EOF):
		_ = dst.CloseWrite() // if dst is broken, the other direction notices
	case errors.Is(err, errWriteFailed): // the other direction still delivers what dst has sent
	default:
		if !errors.Is(err, net.ErrClosed) {
			_ = dst.SetLinger(0) // pass the reset on, so that a truncated stream does not look complete
		}
		r.close()
	}
	if r.endedCount.Add(1) == 2 {
		close(r.done)
		return
	}
	r.watchHalfClosed(src, src == r.server || errors.Is(err, errWriteFailed))
}

// watchHalfClosed waits for the remaining direction to end. It closes the relay if the peer of finished has gone,
// which the kernel's keep-alive probes reveal, or if requireData is set and no bytes pass for a whole interval.
func (r *relay) watchHalfClosed(finished *net.TCPConn, requireData bool) {
	ticker := time.NewTicker(r.checkInterval)
	defer ticker.Stop()
	r.hadData.Store(true)
	for {
		select {
		case <-r.done:
			return
		case <-ticker.C:
		}
		if requireData && !r.hadData.Swap(false) || !requireData && isBroken(finished) {
			r.close()
		}
	}
}

func (r *relay) close() {
	_ = r.client.Close()
	_ = r.server.Close()
}

func (r *relay) recordData() {
	if !r.hadData.Load() {
		r.hadData.Store(true)
	}
	r.onData()
}

// copy moves bytes until it fails with io.EOF, errWriteFailed or a read error.
func (r *relay) copy(dst, src *net.TCPConn) error {
	reader, writer := socket.WithRawSyscalls(src), socket.WithRawSyscalls(dst)
	buf := make([]byte, smallBufferBytes)
	for {
		n, err := r.copyOnce(writer, reader, buf)
		if err == nil && n == len(buf) {
			err = r.copyBulk(dst, src)
		}
		if err != nil {
			return err
		}
	}
}

// copyOnce reads once into buf, and writes what it got.
func (r *relay) copyOnce(dst, src net.Conn, buf []byte) (int, error) {
	n, err := src.Read(buf)
	if n > 0 {
		r.recordData()
		if _, err := dst.Write(buf[:n]); err != nil {
			return 0, errWriteFailed
		}
	}
	return n, err
}

var largeBuffers = sync.Pool{New: func() any { return new([largeBufferBytes]byte) }}

// copyBuffered copies through a large buffer for as long as src has bytes to read.
func (r *relay) copyBuffered(dst, src *net.TCPConn) error {
	buf := largeBuffers.Get().(*[largeBufferBytes]byte)
	defer largeBuffers.Put(buf)
	for hasInput(src) {
		if _, err := r.copyOnce(dst, src, buf[:]); err != nil {
			return err
		}
	}
	return nil
}
