package async

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxPartsInFlightPerUpload is how many parts of one upload are in flight: while one is written to disk, the next is
	// sent.
	maxPartsInFlightPerUpload = 2
	// maxPartsInFlightPerEdge is the same limit for all uploads of this edge together. Any other operation that the edge
	// submits thus waits behind at most this many parts.
	maxPartsInFlightPerEdge = 2
	// partSubmitTimeout limits the submission of one part, including leader changes.
	partSubmitTimeout = 20 * time.Second
	// partReadTimeout is how long a caller may take to send one part. It must stay below the 60 s after which
	// the queue drops an idle upload.
	partReadTimeout = 45 * time.Second
	// abortTimeout limits the request that aborts an upload. If it fails, the queue expires the upload by
	// itself.
	abortTimeout = 2 * time.Second
)

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// SessionSource knows this edge's session with the queue, which owns its uploads. *Deliverer implements it.
type SessionSource interface {
	// Session returns the session's ID. It waits for a session until ctx is canceled.
	Session(ctx context.Context) (uint64, error)
}

// Uploader stores files, and calls whose body is too large for one queue operation. It submits the body in
// parts while the caller is still sending. For a call, it then submits a wire.Accept operation that refers to
// the parts; only that operation creates the call.
type Uploader struct {
	queue         Queue
	sessions      SessionSource
	edgePartSlots chan struct{} // semaphore that enforces maxPartsInFlightPerEdge
}

// NewUploader returns an Uploader.
func NewUploader(queue Queue, sessions SessionSource) *Uploader {
	return &Uploader{queue: queue, sessions: sessions, edgePartSlots: make(chan struct{}, maxPartsInFlightPerEdge)}
}

// Body is a request body that is read as it arrives. SetReadTimeout limits the total time of the reads that
// follow.
type Body interface {
	io.Reader
	SetReadTimeout(t time.Duration)
}

// Enqueue is like Enqueuer.Enqueue, but reads the request body from body. If reading fails, it returns that
// error and no call is stored.
func (u *Uploader) Enqueue(
	ctx context.Context, function string, request *wire.StoredRequest, body Body, opts storedrequest.CallOptions,
) (storedrequest.Receipt, error) {
	id := callid.New()
	payload, err := proto.Marshal(request)
	switch {
	case err != nil:
		return storedrequest.Receipt{}, &EnqueueError{
			id:   id,
			code: wire.Code_CODE_INVALID,
			err:  fmt.Errorf("encoding the request: %w", err),
		}
	case len(payload) > wire.MaxFrame:
		return storedrequest.Receipt{}, &EnqueueError{
			id:   id,
			code: wire.Code_CODE_TOO_LARGE,
			err:  fmt.Errorf("the request without its body is %d bytes, over the limit of %d", len(payload), wire.MaxFrame),
		}
	}
	session, err := u.awaitSession(ctx)
	if err != nil {
		return storedrequest.Receipt{}, &EnqueueError{
			id:   id,
			code: wire.Code_CODE_UNAVAILABLE,
			err:  fmt.Errorf("this edge has no session with the queue yet: %w", err),
		}
	}
	up := &upload{Uploader: u, id: id, session: session, callerKind: opts.CallerKind, checksum: crc32.New(crc32cTable)}
	var bodyHash *storedrequest.BodyHash
	if opts.IdempotencyKey != "" {
		bodyHash = storedrequest.NewBodyHash(storedrequest.ContentTypeOf(request))
		up.bodyHash = bodyHash
	}
	if err := up.sendParts(ctx, body); err != nil {
		up.abortUpload(ctx)
		return storedrequest.Receipt{}, err
	}
	accept := newAcceptOp(id, function, payload, opts)
	accept.Parts, accept.BodySize, accept.BodySum = up.partCount, up.bytesRead, up.checksum.Sum32()
	if opts.IdempotencyKey != "" {
		hash, formHash := bodyHash.Fingerprints(request)
		accept.IdempotencyKey = opts.IdempotencyKey
		accept.RequestHash = hash[:]
		accept.FormHash = formHash
		accept.Caller = opts.Caller[:]
	}
	receipt, err := Enqueuer{Queue: u.queue}.submitAcceptOp(ctx, id, accept, opts.OrderingKey)
	var refused *EnqueueError
	if errors.As(err, &refused) && !refused.outcomeUnknown {
		up.abortUpload(ctx)
	}
	return receipt, err
}

// ErrQueueFull means that the queue has no space for the next part of a file.
var ErrQueueFull = errors.New("the queue has no space for the file")

// UploadFile uploads body in parts and then calls createFile, which must tell the queue to create the file
// from them. Parts that remain unused are dropped. If needsHash is set, the upload includes the SHA-256 of
// the body, which is needed with an idempotency key. The error is ErrQueueFull (with the size so far), a
// *EnqueueError, or a read error.
func (u *Uploader) UploadFile(
	ctx context.Context, body Body, needsHash bool, createFile func(*wire.DataUpload),
) (size uint64, err error) {
	id := callid.New()
	up := &upload{Uploader: u, id: id, isFile: true, checksum: crc32.New(crc32cTable)}
	bodyHash := sha256.New()
	if needsHash {
		up.bodyHash = bodyHash
	}
	// The abort runs after success too. It drops only the parts that createFile has not turned into a file.
	defer up.abortUpload(ctx)
	err = up.sendParts(ctx, body)
	if refused, ok := errors.AsType[*EnqueueError](err); ok && refused.code == wire.Code_CODE_FULL {
		return up.bytesRead, ErrQueueFull
	} else if err != nil {
		return up.bytesRead, err
	}
	uploaded := &wire.DataUpload{Id: id[:], Size: up.bytesRead, Sum: up.checksum.Sum32()}
	if needsHash {
		uploaded.Hash = bodyHash.Sum(nil)
	}
	createFile(uploaded)
	return up.bytesRead, nil
}

func (u *Uploader) awaitSession(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, queueclient.LeaderWait) // the same wait as for a small call
	defer cancel()
	return u.sessions.Session(ctx)
}

// upload is the state of one body's upload.
type upload struct {
	*Uploader
	id         callid.ID
	isFile     bool // file uploads need no session
	session    uint64
	callerKind wire.CallerKind // selects the quota that the upload counts against
	partCount  uint32          // parts read so far
	bytesRead  uint64
	// checksum is the CRC-32C of the bytes read so far.
	checksum hash.Hash32
	bodyHash io.Writer // also gets the body; nil if not needed
}

// sendParts reads body to its end and submits it in parts. It returns once the queue has stored all parts or,
// after a failure, once no part is in flight.
func (u *upload) sendParts(ctx context.Context, body Body) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var partGoroutines sync.WaitGroup
	defer partGoroutines.Wait()
	defer cancel(nil)
	uploadPartSlots := make(chan struct{}, maxPartsInFlightPerUpload)
	previousStored := make(chan struct{}) // closed when the queue has stored the previous part
	close(previousStored)
	for {
		select {
		case uploadPartSlots <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		data := make([]byte, wire.PartSize) // not reused, because the queue client retains it
		body.SetReadTimeout(partReadTimeout)
		n, err := readPart(data, body)
		if cause := context.Cause(ctx); cause != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return cause // a part was refused during the read; that error came first
		}
		isLastPart := errors.Is(err, io.EOF)
		if err != nil && !isLastPart {
			return fmt.Errorf("reading the body of upload %s: %w", u.id, err)
		}
		data = data[:n]
		if n > 0 {
			partNumber, predecessorStored, stored := u.partCount, previousStored, make(chan struct{})
			u.partCount++
			u.bytesRead += uint64(n)
			_, _ = u.checksum.Write(data) // a hash never fails
			if u.bodyHash != nil {
				_, _ = u.bodyHash.Write(data)
			}
			previousStored = stored
			partGoroutines.Go(func() {
				defer func() { <-uploadPartSlots }()
				if err := u.storePart(ctx, partNumber, data, predecessorStored); err != nil {
					cancel(err)
					return
				}
				close(stored)
			})
		}
		if isLastPart {
			select {
			case <-previousStored:
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
}

// readPart reads until data is full. Unlike io.ReadFull, it distinguishes the end of a body (io.EOF) from a
// truncated body (io.ErrUnexpectedEOF).
func readPart(data []byte, body io.Reader) (n int, err error) {
	for n < len(data) && err == nil {
		var bytesRead int
		bytesRead, err = body.Read(data[n:])
		n += bytesRead
	}
	return n, err
}

// storePart submits one part. If the queue rejects it because it overtook the previous part, storePart waits for
// previousStored and submits it again. The error is a *EnqueueError.
func (u *upload) storePart(ctx context.Context, partNumber uint32, data []byte, previousStored <-chan struct{}) error {
	ctx, stop := context.WithTimeout(ctx, partSubmitTimeout)
	defer stop()
	for isPreviousStored := partNumber == 0; ; {
		result, err := u.submitPart(ctx, &wire.Op{Op: &wire.Op_PutPart{PutPart: &wire.PutPart{
			Id:         u.id[:],
			Number:     partNumber,
			Data:       data,
			Session:    u.session,
			CallerKind: u.callerKind,
			File:       u.isFile,
		}}})
		code := result.GetCode()
		switch {
		case err == nil && code == wire.Code_CODE_OK:
			return nil
		case !isPreviousStored && (code == wire.Code_CODE_CONFLICT || errors.Is(err, queueclient.ErrOutcomeUnknown)) &&
			ctx.Err() == nil:
			select {
			case <-previousStored:
				isPreviousStored = true
				continue
			case <-ctx.Done():
			}
		case errors.Is(err, queueclient.ErrNoLeader) && ctx.Err() == nil:
			continue // keep waiting for a leader until partSubmitTimeout
		}
		refusal := &EnqueueError{
			id:   u.id,
			code: wire.Code_CODE_UNAVAILABLE,
			err:  fmt.Errorf("part %d of the body: %w", partNumber, err),
		}
		switch {
		case err == nil:
			refusal.err = fmt.Errorf("part %d of the body: the queue returned %v: %s", partNumber, code, result.GetDetail())
			if code == wire.Code_CODE_FULL {
				refusal.code = code
				refusal.reason = result.GetReason()
				refusal.limit = result.GetLimit()
			}
		case errors.Is(err, queueclient.ErrFull):
			refusal.code = wire.Code_CODE_FULL
		}
		return refusal
	}
}

// submitPart submits op as soon as fewer than maxPartsInFlightPerEdge parts are in flight.
func (u *upload) submitPart(ctx context.Context, op *wire.Op) (*wire.OpResult, error) {
	select {
	case u.edgePartSlots <- struct{}{}:
		defer func() { <-u.edgePartSlots }()
		return u.queue.Do(ctx, op)
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", queueclient.ErrNotApplied, ctx.Err())
	}
}

// abortUpload tells the queue to drop the parts. It runs even if ctx is canceled.
func (u *upload) abortUpload(ctx context.Context) {
	if u.partCount == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	_, _ = u.queue.Do(ctx, &wire.Op{Op: &wire.Op_DropUpload{DropUpload: &wire.DropUpload{Id: u.id[:], File: u.isFile}}})
}
