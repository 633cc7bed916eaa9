package async

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// streamedBodyMemory estimates the memory, in bytes, that a body needs while it is streamed from the queue to
// a function.
const streamedBodyMemory = 1 << 20

var errChecksum = errors.New("the stored body does not match its checksum")

// ChunkReader reads a stored body in chunks. queueclient.Body implements it.
type ChunkReader interface {
	// Next returns the next chunk, or io.EOF after the last.
	Next() ([]byte, error)
	// Close stops the reading. It may be called from any goroutine.
	Close()
}

// storedBody is a request body that is streamed from the queue. It records the read error, if any, so that a
// failed attempt can be attributed to it.
type storedBody struct {
	upstream.Body
	mu  sync.Mutex // guards err
	err error
}

// newStoredBody returns the body of a call that was uploaded in parts, or nil if the body is in the grant's
// payload.
func (d *Deliverer) newStoredBody(g *wire.Grant) *storedBody {
	if g.GetBodySize() == 0 {
		return nil
	}
	s := &storedBody{}
	s.Body = upstream.Body{Size: int64(g.GetBodySize()), Open: func(ctx context.Context) io.ReadCloser {
		return &checksumReader{
			body: s, chunks: d.opts.ReadBody(ctx, g.GetId(), g.GetFence(), g.GetBodySize()), remaining: g.GetBodySize(),
			wantSum: g.GetBodySum(),
		}
	}}
	return s
}

// upstreamBody returns the body to send, or nil if s is nil.
func (s *storedBody) upstreamBody() *upstream.Body {
	if s == nil {
		return nil
	}
	return &s.Body
}

// explainBodyFailure reports whether an attempt failed because its body could not be read. If so, it logs the
// failure and returns the reason to store with the attempt.
func (d *Deliverer) explainBodyFailure(ctx context.Context, a *attempt, body *storedBody) (reason string, ok bool) {
	err := body.readErr()
	switch {
	case err == nil, ctx.Err() != nil: // cancellation also fails the read
		return "", false
	case errors.Is(err, errChecksum):
		d.opts.Log.Error("request aborted: stored body does not match its checksum",
			"call", a.id.String(), "fn", a.grant.GetFunction(), "bytes", a.grant.GetBodySize())
		return errChecksum.Error(), true
	default:
		d.opts.Log.Warn("request aborted: reading the stored body failed",
			"call", a.id.String(), "fn", a.grant.GetFunction(), "err", err)
		return "the stored body could not be read to its end", true
	}
}

// setErr records a read error. It ignores the cancellation that Close causes.
func (s *storedBody) setErr(err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
}

func (s *storedBody) readErr() error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// NewChecksumReader returns a reader for size bytes from chunks. If their CRC-32C is not sum, it returns an
// error instead of the last chunk.
func NewChecksumReader(chunks ChunkReader, size uint64, sum uint32) io.ReadCloser {
	return &checksumReader{body: &storedBody{}, chunks: chunks, remaining: size, wantSum: sum}
}

// checksumReader verifies the checksum of a body before it returns the last chunk. A corrupt body thus
// reaches the function as a truncated request, never as a complete one.
type checksumReader struct {
	body      *storedBody
	chunks    ChunkReader
	chunk     []byte
	remaining uint64 // bytes not yet received from chunks
	sum       uint32
	wantSum   uint32
}

// Read implements io.Reader.
func (r *checksumReader) Read(p []byte) (int, error) {
	for len(r.chunk) == 0 {
		if r.remaining == 0 {
			return 0, io.EOF
		}
		chunk, err := r.chunks.Next()
		if err == nil && uint64(len(chunk)) > r.remaining {
			err = fmt.Errorf("received %d bytes, but only %d remain", len(chunk), r.remaining)
		}
		if errors.Is(err, io.EOF) {
			err = fmt.Errorf("the stored body ended %d bytes early: %w", r.remaining, io.ErrUnexpectedEOF)
		}
		if err != nil {
			r.body.setErr(err)
			return 0, err
		}
		r.chunk = chunk
		r.remaining -= uint64(len(chunk))
		r.sum = crc32.Update(r.sum, castagnoli, chunk)
		if r.remaining == 0 && r.sum != r.wantSum {
			r.body.setErr(errChecksum)
			r.chunk = nil
			r.remaining = 1 // a later Read must not report io.EOF
			return 0, errChecksum
		}
	}
	n := copy(p, r.chunk)
	r.chunk = r.chunk[n:]
	return n, nil
}

// Close implements io.Closer.
func (r *checksumReader) Close() error {
	r.chunks.Close()
	return nil
}
