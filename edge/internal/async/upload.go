package async

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// partsPerUpload is how many parts of one upload are under way: while one is written to disks, the next one
	// travels.
	partsPerUpload = 2
	// partsPerEdge is the same for all uploads of this edge together. Everything else that the edge hands to the queue
	// waits behind at most that many parts.
	partsPerEdge = 2
	// partWithin limits the sending of one part, changes of the leader included.
	partWithin = 20 * time.Second
	// partFromCaller is how long a caller may take for one part. The queue drops an upload that stands still for longer
	// (60 s).
	partFromCaller = 45 * time.Second
	// dropWithin limits telling the queue that an upload is not wanted. If that fails, the queue finds out by itself.
	dropWithin = 2 * time.Second
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Uploader accepts calls whose bodies are too large for one command. The parts go to the queue while the caller sends
// them, and the accept at the end refers to them. Parts alone are never a call.
type Uploader struct {
	// Do hands an operation to the leader of the queue.
	Do Do
	// Session returns this edge's session in the queue, which owns its uploads. It waits for one until ctx ends.
	Session func(ctx context.Context) (uint64, error)
	parts   chan struct{} // one place for each part under way
}

// NewUploader returns an Uploader.
func NewUploader(do Do, session func(context.Context) (uint64, error)) *Uploader {
	return &Uploader{Do: do, Session: session, parts: make(chan struct{}, partsPerEdge)}
}

// Body is the body of a call, read as it comes. Within limits the reads that follow.
type Body interface {
	io.Reader
	Within(t time.Duration)
}

// Accept does the same as Accepter.Accept, for a request whose body is read from body. If reading fails, that error is
// returned, and nothing was stored.
func (u *Uploader) Accept(ctx context.Context, function string, request *wire.StoredRequest, body Body, o message.CallOptions) (string, error) {
	id, err := callid.New()
	if err != nil {
		return "", err
	}
	head, err := proto.Marshal(request)
	switch {
	case err != nil:
		return "", &RefusedError{id: id, code: wire.Code_CODE_INVALID, err: fmt.Errorf("encoding the request: %w", err)}
	case len(head) > wire.MaxFrame:
		return "", &RefusedError{id: id, code: wire.Code_CODE_TOO_LARGE, err: fmt.Errorf("the request without its body takes %d bytes of at most %d", len(head), wire.MaxFrame)}
	}
	session, err := u.session(ctx)
	if err != nil {
		return "", &RefusedError{id: id, code: wire.Code_CODE_UNAVAILABLE, err: fmt.Errorf("this edge has no session with the queue yet: %w", err)}
	}
	x := &upload{Uploader: u, id: id, session: session, from: o.From, sum: crc32.New(castagnoli)}
	if o.Key != "" {
		x.hash = sha256.New()
	}
	if err := x.send(ctx, body); err != nil {
		x.drop(ctx)
		return "", err
	}
	accept := acceptOf(id, function, head, o)
	accept.Parts, accept.BodySize, accept.BodySum = x.number, x.size, x.sum.Sum32()
	if o.Key != "" {
		hash := message.FingerprintOf(request, x.size, [sha256.Size]byte(x.hash.Sum(nil)))
		accept.IdempotencyKey, accept.RequestHash, accept.Caller = o.Key, hash[:], o.Caller[:]
	}
	text, err := Accepter{Do: u.Do}.handOver(ctx, id, accept)
	var refused *RefusedError
	if errors.As(err, &refused) && !refused.unknown {
		x.drop(ctx)
	}
	return text, err
}

// ErrNoRoom says that the queue has no room for the next part of a file.
var ErrNoRoom = errors.New("the queue has no room for the file")

// File sends the parts of a file, and then lets finish make the file. Parts that finish has not used are dropped.
// With hashed, the upload has the hash that an idempotency key needs. An error is ErrNoRoom with the size so far, a
// *RefusedError, or that of reading.
func (u *Uploader) File(
	ctx context.Context, body Body, hashed bool, finish func(*wire.DataUpload),
) (size uint64, err error) {
	id, err := callid.New()
	if err != nil {
		return 0, err
	}
	x := &upload{Uploader: u, id: id, file: true, sum: crc32.New(castagnoli)}
	if hashed {
		x.hash = sha256.New()
	}
	defer x.drop(ctx)
	err = x.send(ctx, body)
	if refused, ok := errors.AsType[*RefusedError](err); ok && refused.code == wire.Code_CODE_FULL {
		return x.size, ErrNoRoom
	} else if err != nil {
		return x.size, err
	}
	whole := &wire.DataUpload{Id: id[:], Size: x.size, Sum: x.sum.Sum32()}
	if hashed {
		whole.Hash = x.hash.Sum(nil)
	}
	finish(whole)
	return x.size, nil
}

func (u *Uploader) session(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, queueclient.LeaderWait) // as long as a small call waits for a leader
	defer cancel()
	return u.Session(ctx)
}

// upload is the upload of one body.
type upload struct {
	*Uploader
	id      callid.ID
	file    bool // the body is that of a file, and needs no session
	session uint64
	from    wire.CallerKind // whose share it counts to
	number  uint32          // of parts
	size    uint64
	sum     hash.Hash32
	hash    hash.Hash // nil: nobody needs it
}

// send reads the body to its end. It returns when the queue has all parts, or when no part is under way any more.
func (x *upload) send(ctx context.Context, body Body) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer cancel(nil)
	places := make(chan struct{}, partsPerUpload)
	before := make(chan struct{}) // closed when the previous part is in the queue
	close(before)
	for {
		select {
		case places <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		data := make([]byte, wire.PartSize) // new memory each time, because the client keeps what it was given
		body.Within(partFromCaller)
		n, err := fill(data, body)
		if cause := context.Cause(ctx); cause != nil {
			return cause // the first reason: a part was refused in the meantime
		}
		last := errors.Is(err, io.EOF)
		if err != nil && !last {
			return fmt.Errorf("reading the body of upload %s: %w", x.id, err)
		}
		data = data[:n]
		if n > 0 {
			number, previous, done := x.number, before, make(chan struct{})
			x.number++
			x.size += uint64(n)
			_, _ = x.sum.Write(data) // a hash never fails
			if x.hash != nil {
				_, _ = x.hash.Write(data)
			}
			before = done
			sending.Go(func() {
				defer func() { <-places }()
				if err := x.put(ctx, number, data, previous); err != nil {
					cancel(err)
					return
				}
				close(done)
			})
		}
		if last {
			select {
			case <-before:
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
}

// fill reads until data is full. Unlike io.ReadFull, fill keeps the end of a body apart from a body that breaks off.
func fill(data []byte, body io.Reader) (n int, err error) {
	for n < len(data) && err == nil {
		var more int
		more, err = body.Read(data[n:])
		n += more
	}
	return n, err
}

// put hands one part to the queue. If the part overtakes the previous one on the way, it is sent again behind it. The
// error is a *RefusedError, or the end of ctx.
func (x *upload) put(ctx context.Context, number uint32, data []byte, before <-chan struct{}) error {
	ctx, stop := context.WithTimeout(ctx, partWithin)
	defer stop()
	for follows := number == 0; ; {
		result, err := x.do(ctx, &wire.Op{Op: &wire.Op_PutPart{PutPart: &wire.PutPart{
			Id: x.id[:], Number: number, Data: data, Session: x.session, CallerKind: x.from, File: x.file,
		}}})
		code := result.GetCode()
		switch {
		case err == nil && code == wire.Code_CODE_OK:
			return nil
		case !follows && (code == wire.Code_CODE_CONFLICT || errors.Is(err, queueclient.ErrUnknown)) && ctx.Err() == nil:
			select {
			case <-before:
				follows = true
				continue
			case <-ctx.Done():
			}
		case errors.Is(err, queueclient.ErrNoLeader) && ctx.Err() == nil:
			continue // the previous part took its time; go on until this part's time is up
		}
		refusal := &RefusedError{id: x.id, code: wire.Code_CODE_UNAVAILABLE, err: fmt.Errorf("part %d of the body: %w", number, err)}
		switch {
		case err == nil:
			refusal.err = fmt.Errorf("part %d of the body: the queue answered %v: %s", number, code, result.GetDetail())
			if code == wire.Code_CODE_FULL {
				refusal.code = code
			}
		case errors.Is(err, queueclient.ErrFull):
			refusal.code = wire.Code_CODE_FULL
		}
		return refusal
	}
}

func (x *upload) do(ctx context.Context, op *wire.Op) (*wire.OpResult, error) {
	select {
	case x.parts <- struct{}{}:
		defer func() { <-x.parts }()
		return x.Do(ctx, op)
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", queueclient.ErrNotHandedOver, ctx.Err())
	}
}

// drop tells the queue that no accept will come, even if the caller has gone.
func (x *upload) drop(ctx context.Context) {
	if x.number == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), dropWithin)
	defer cancel()
	_, _ = x.Do(ctx, &wire.Op{Op: &wire.Op_DropUpload{DropUpload: &wire.DropUpload{Id: x.id[:], File: x.file}}})
}
