// Package tcprelay copies bytes between two connections, and preserves half-closes and resets. It serves TCP ports and
// upgraded HTTP connections.
//
// Each direction holds only a small buffer, which is the cheapest way to move short messages. Once a read fills that
// buffer, the direction switches to bulk mode: splice(2) for TCP ports on Linux, and a large pooled buffer otherwise.
//
// A direction holds a pooled pipe only while bytes are moving. io.Copy would keep two pipes for each idle connection,
// and would hide the traffic from SlimFaas/StreamIdleTimeout.
package tcprelay

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/backoff"
)

const (
	// halfCloseCheckInterval is the time between checks of a connection on which a direction has ended or may be
	// blocked. No read then reveals that a peer has gone.
	halfCloseCheckInterval = 5 * time.Second
	// maxDeliveryPollInterval is the longest time between two checks of the output that precedes a reset.
	maxDeliveryPollInterval = 100 * time.Millisecond
)

// Run relays until both directions have ended, either side fails, or ctx is done. It calls onData whenever bytes
// pass. The caller closes the connections afterwards.
//
// After the client has finished sending, the server may take as long as it likes to respond. After the server has
// finished and the client has received everything, the client must keep sending, or else an idle pool that never
// notices the close would hold the replica.
func Run(ctx context.Context, client, server *net.TCPConn, onData func()) {
	run(ctx, client, server, onData, halfCloseCheckInterval)
}

func run(ctx context.Context, client, server *net.TCPConn, onData func(), checkInterval time.Duration) {
	r := newRelay(client, server, onData, checkInterval)
	r.run(ctx, r.copyTCP)
}

// relay is the state that the two directions share.
type relay struct {
	client, server *end
	onData         func()
	checkInterval  time.Duration
	hadData        atomic.Bool // bytes have passed since the last check
	isOver         atomic.Bool // the relay has closed the connections, or left them to its caller
	isClosing      atomic.Bool // the peers of a WebSocket get a close frame, and nothing after it

	mu          sync.Mutex  // guards the fields below
	timer       *time.Timer // runs check; nil while no check is due, so that an idle connection costs no CPU time
	lastOutputs [2]output   // of the client and the server at the last check
}

func newRelay(client, server net.Conn, onData func(), checkInterval time.Duration) *relay {
	return &relay{client: newEnd(client), server: newEnd(server), onData: onData, checkInterval: checkInterval}
}

// errWriteFailed means that the destination accepts no more bytes.
var errWriteFailed = errors.New("write failed")

// copyFunc moves bytes until it fails with io.EOF, errWriteFailed or a read error.
type copyFunc func(dst, src *end) error

func (r *relay) run(ctx context.Context, copyAll copyFunc) {
	defer r.stop()
	defer context.AfterFunc(ctx, func() {
		if r.client.frames != nil && errors.Is(context.Cause(ctx), ErrServerStopping) {
			r.closeWebSocket()
		} else {
			r.close()
		}
	})()
	var upload sync.WaitGroup
	upload.Go(func() { r.endDirection(r.server, r.client, copyAll(r.server, r.client)) })
	r.endDirection(r.client, r.server, copyAll(r.client, r.server))
	upload.Wait()
	// A peer that has finished sending may still have refused what the other one sent.
	if r.server.hasFailed.Load() {
		r.resetAfterDelivery(r.client)
	} else if r.client.hasFailed.Load() {
		r.resetAfterDelivery(r.server)
	}
}

// stop leaves the connections to the caller.
func (r *relay) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isOver.Store(true)
	if r.timer != nil {
		r.timer.Stop()
	}
}

// endDirection passes on to dst how copying from src has ended.
func (r *relay) endDirection(dst, src *end, err error) {
	r.recordActivity()
	switch {
	case errors.Is(err, errWriteFailed): // the other direction still delivers what dst has sent
	case errors.Is(err, net.ErrClosed):
		r.close()
	case errors.Is(err, io.EOF) && !src.wasAborted():
		dst.closeWrite()
		r.recordActivity() // with TLS, that may have taken a while
		src.hasFinished.Store(true)
	default:
		src.hasFailed.Store(true)
		r.resetAfterDelivery(dst)
	}
}

// resetAfterDelivery resets both connections once dst has received what was written to it, because a reset discards
// unsent bytes. If dst stops reading, check ends the wait.
func (r *relay) resetAfterDelivery(dst *end) {
	for polls := 1; !r.isOver.Load() && dst.unackedBytes() > 0; polls++ {
		time.Sleep(backoff.Delay(polls, time.Millisecond, maxDeliveryPollInterval))
	}
	r.reset()
}

// reset aborts both connections, so that a truncated stream does not look complete.
func (r *relay) reset() {
	if !r.isOver.Swap(true) {
		r.client.reset()
		r.server.reset()
	}
}

func (r *relay) close() {
	if !r.isOver.Swap(true) {
		_ = r.server.stream.Close()
		_ = r.client.stream.Close() // last, because with TLS it may block
	}
}

// recordActivity notes that the connection has made progress, and schedules a check.
func (r *relay) recordActivity() {
	if r.hadData.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hadData.Store(true)
	if r.timer == nil {
		r.timer = time.AfterFunc(r.checkInterval, r.check)
	}
}

// check ends the relay if nothing has moved for a whole interval, and either a peer has gone or the server has finished
// and all bytes have been delivered.
func (r *relay) check() {
	if finish := r.inspect(); finish != nil {
		finish()
	}
}

// inspect returns the function that must end the relay now, or else schedules the next check if one is needed.
func (r *relay) inspect() (finish func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isOver.Load() {
		return nil
	}
	toClient := r.client.inspect()
	toServer := r.server.inspect()
	outputs := [2]output{toClient, toServer}
	hasMoved := r.hadData.Swap(false) || outputs != r.lastOutputs
	r.lastOutputs = outputs
	isWriting := toClient.isWriting || toServer.isWriting
	switch {
	case hasMoved:
	case r.client.hasFailed.Load() || r.server.hasFailed.Load():
		return r.reset
	case isWriting:
	case r.server.hasFinished.Load() && toClient.unackedBytes == 0:
		return r.close
	case !r.client.hasFinished.Load() && !r.server.hasFinished.Load():
		r.timer = nil // both directions wait in a read, which reports any failure
		return nil
	}
	r.timer.Reset(r.checkInterval)
	return nil
}

// beginWrite records that bytes have arrived and are being written to dst, until dst.endWrite.
func (r *relay) beginWrite(dst *end) {
	dst.writeMu.Lock()
	r.recordActivity()
	r.onData()
}

// write writes p to dst, or returns errWriteFailed.
func (r *relay) write(dst *end, p []byte) error {
	r.beginWrite(dst)
	if dst.frames != nil {
		p = dst.frames.filter(p, r.isClosing.Load())
	}
	if len(p) == 0 {
		return dst.endWrite(nil)
	}
	_, err := dst.stream.Write(p)
	if err == nil && dst == r.server && r.isClosing.Load() && dst.frames.hasEnded() {
		dst.closeWrite() // a server that ignores the close frame must also let go before its stop signal
	}
	return dst.endWrite(err)
}

// copyOnce reads once into buf, and writes what it got.
func (r *relay) copyOnce(dst, src *end, buf []byte) (int, error) {
	n, err := src.stream.Read(buf)
	if n > 0 {
		if err := r.write(dst, buf[:n]); err != nil {
			return 0, err
		}
	}
	return n, err
}
