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

// bodyBytes is about how much memory a body takes on its way through this edge: what the queue has sent and the
// function has not taken yet, and the piece between.
const bodyBytes = 1 << 20

var errChecksum = errors.New("the stored body does not match its checksum")

// Pieces are the pieces of a stored body. queueclient.Body implements it.
type Pieces interface {
	// Next returns the next piece, and io.EOF after the last.
	Next() ([]byte, error)
	// Close ends the reading. Any goroutine may call it.
	Close()
}

// storedBody is the body of an attempt, in the form that its request needs. failure says why a request broke.
type storedBody struct {
	upstream.Body
	mu  sync.Mutex // guards err
	err error
}

// body returns the body of a grant that has one beside its payload, or nil.
func (d *Deliverer) body(g *wire.Grant) *storedBody {
	if g.GetBodySize() == 0 {
		return nil
	}
	s := &storedBody{}
	s.Body = upstream.Body{Size: int64(g.GetBodySize()), Open: func(ctx context.Context) io.ReadCloser {
		return &bodyReader{of: s, pieces: d.opts.ReadBody(ctx, g.GetId(), g.GetFence(), g.GetBodySize()), left: g.GetBodySize(), want: g.GetBodySum()}
	}}
	return s
}

// stored returns nil if there is no body.
func (s *storedBody) stored() *upstream.Body {
	if s == nil {
		return nil
	}
	return &s.Body
}

// bodyFailed says whether an attempt broke because its body could not be read, and why, in words.
func (d *Deliverer) bodyFailed(ctx context.Context, a *attempt, body *storedBody) (reason string, ok bool) {
	err := body.failure()
	switch {
	case err == nil, ctx.Err() != nil: // which ends the reading, too
		return "", false
	case errors.Is(err, errChecksum):
		d.opts.Log.Error("a stored body does not match its checksum; its request was broken off", "call", a.id.String(), "fn", a.grant.GetFunction(), "bytes", a.grant.GetBodySize())
		return errChecksum.Error(), true
	default:
		d.opts.Log.Warn("a stored body could not be read to its end; its request was broken off", "call", a.id.String(), "fn", a.grant.GetFunction(), "err", err)
		return "the stored body could not be read to its end", true
	}
}

// fail notes why the reading ended. Its own end by Close is no reason.
func (s *storedBody) fail(err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
}

func (s *storedBody) failure() error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Checked reads size bytes of pieces. If their CRC-32C is not sum, the reading fails before the last piece.
func Checked(pieces Pieces, size uint64, sum uint32) io.ReadCloser {
	return &bodyReader{of: &storedBody{}, pieces: pieces, left: size, want: sum}
}

// bodyReader holds each piece back until it may be sent. The last piece ends the request, so the checksum of the whole
// body is compared first. If it is wrong, the request breaks where the function can see it.
type bodyReader struct {
	of     *storedBody
	pieces Pieces
	piece  []byte
	left   uint64 // bytes that pieces will still bring
	sum    uint32
	want   uint32
}

// Read implements io.Reader.
func (r *bodyReader) Read(p []byte) (int, error) {
	for len(r.piece) == 0 {
		if r.left == 0 {
			return 0, io.EOF
		}
		piece, err := r.pieces.Next()
		if err == nil && uint64(len(piece)) > r.left {
			err = fmt.Errorf("%d bytes came where %d were left", len(piece), r.left)
		}
		if errors.Is(err, io.EOF) {
			err = fmt.Errorf("the stored body ended %d bytes early: %w", r.left, io.ErrUnexpectedEOF)
		}
		if err != nil {
			r.of.fail(err)
			return 0, err
		}
		r.piece = piece
		r.left -= uint64(len(piece))
		r.sum = crc32.Update(r.sum, castagnoli, piece)
		if r.left == 0 && r.sum != r.want {
			r.of.fail(errChecksum)
			r.piece = nil
			r.left = 1 // so that this is never the end
			return 0, errChecksum
		}
	}
	n := copy(p, r.piece)
	r.piece = r.piece[n:]
	return n, nil
}

// Close implements io.Closer.
func (r *bodyReader) Close() error {
	r.pieces.Close()
	return nil
}
