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

	hadData     atomic.Bool // bytes have passed since the last half-close check
	isUploading atomic.Bool // a write to the server is in progress
	endedCount  atomic.Int32
	done        chan struct{} // closed when both directions have ended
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
	r.watchHalfClosed(src, errors.Is(err, errWriteFailed))
}

// watchHalfClosed waits for the remaining direction to end. It closes the relay if the peer of finished has gone,
// which the kernel's keep-alive probes reveal, or if no bytes pass for a whole interval after the server has finished
// or a write has failed.
func (r *relay) watchHalfClosed(finished *net.TCPConn, writeFailed bool) {
	requireData := finished == r.server || writeFailed
	ticker := time.NewTicker(r.checkInterval)
	defer ticker.Stop()
	r.hadData.Store(true)
	for {
		select {
		case <-r.done:
			return
		case <-ticker.C:
		}
		isActive := r.hadData.Swap(false)
		// A server that reads slowly is not a silent client. After a failed write, however, nothing reads from finished,
		// which may therefore be stuck in a write of its own forever.
		if !writeFailed && r.isUploading.Load() {
			isActive = true
			r.hadData.Store(true) // the write may end just before the next check
		}
		if requireData && !isActive || !requireData && isBroken(finished) {
			r.close()
		}
	}
}

func (r *relay) close() {
	_ = r.client.Close()
	_ = r.server.Close()
}

// beginWrite records that bytes have arrived and are being written, until endWrite. isUpload is true if they go to
// the server.
func (r *relay) beginWrite(isUpload bool) {
	if isUpload {
		r.isUploading.Store(true)
	}
	if !r.hadData.Load() {
		r.hadData.Store(true)
	}
	r.onData()
}

func (r *relay) endWrite(isUpload bool) {
	if isUpload {
		r.isUploading.Store(false)
	}
}

// copy moves bytes until it fails with io.EOF, errWriteFailed or a read error.
func (r *relay) copy(dst, src *net.TCPConn) error {
	reader, writer := socket.WithRawSyscalls(src), socket.WithRawSyscalls(dst)
	buf := make([]byte, smallBufferBytes)
	for {
		n, err := r.copyOnce(writer, reader, buf, dst == r.server)
		if err == nil && n == len(buf) {
			err = r.copyBulk(dst, src)
		}
		if err != nil {
			return err
		}
	}
}

// copyOnce reads once into buf, and writes what it got.
func (r *relay) copyOnce(dst, src net.Conn, buf []byte, isUpload bool) (int, error) {
	n, err := src.Read(buf)
	if n > 0 {
		r.beginWrite(isUpload)
		defer r.endWrite(isUpload)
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
		if _, err := r.copyOnce(dst, src, buf[:], dst == r.server); err != nil {
			return err
		}
	}
	return nil
}
