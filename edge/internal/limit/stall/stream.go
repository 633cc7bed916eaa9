package stall

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/grpcwire"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/program/gctuning"
)

// errEvicted is the cause with which the context of an evicted stream is canceled.
var errEvicted = errors.New("too many stalled HTTP/2 streams")

// Stream is one HTTP/2 request with its response. Evicting it cancels its context and closes its bodies.
type Stream struct {
	budget   *Budget
	sequence uint64 // higher for newer streams
	cancel   context.CancelCauseFunc
	writer   http.ResponseWriter // must not be used after Close
	trial    *trial              // of its connection, or nil

	isEvicted      atomic.Bool
	hasResponded   atomic.Bool
	lastProgressAt atomic.Int64 // Unix nanoseconds

	mu                sync.Mutex // guards all below, and the isStalled of both bodies
	caller            quota.Caller
	request, response *watchedBody // nil if not watched
	isClosed          bool
	isUncounted       bool // it is part of trial.uncountedStreamCount
}

type streamKey struct{}

// MayStall reports whether r can make the edge buffer an HTTP/2 window, of its body or of a gRPC response.
func MayStall(r *http.Request) bool {
	if r.ProtoMajor != 2 {
		return false
	}
	return bodyMayStall(r.ContentLength) || grpcwire.HasContentType(r.Header)
}

// bodyMayStall reports whether a body of this length, or -1 if unknown, can count as stalled.
func bodyMayStall(contentLength int64) bool {
	return contentLength < 0 || contentLength > minStalledBytes
}

// Open starts to watch an HTTP/2 request, and returns the request to serve in place of r. The stream must be closed
// before the handler returns. A body that is shorter than the window counts as its length.
func (b *Budget) Open(w http.ResponseWriter, r *http.Request) (*http.Request, *Stream) {
	ctx, cancel := context.WithCancelCause(r.Context())
	s := &Stream{budget: b, sequence: b.lastSequence.Add(1), cancel: cancel, writer: w}
	watched := r.WithContext(context.WithValue(ctx, streamKey{}, s))
	meter, _ := httpserver.HTTP2Meter(r).(*Meter)
	if meter != nil {
		s.trial = meter.trial
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.updateTrial(false)
	if !bodyMayStall(r.ContentLength) {
		return watched, s
	}
	cost := int64(RequestWindow)
	if r.ContentLength >= 0 {
		cost = min(cost, r.ContentLength)
	}
	watched.Trailer = r.Trailer.Clone()
	s.request = watch(s, r.Body, meter, cost, func() { maps.Copy(watched.Trailer, r.Trailer) })
	watched.Body = s.request
	return watched, s
}

// WatchResponse returns the response to use in place of resp, which arrives over HTTP/2 through meter, if that is not
// nil. It is watched if ctx derives from that of a request that Open has returned.
func WatchResponse(ctx context.Context, resp *http.Response, meter *Meter) *http.Response {
	s, ok := ctx.Value(streamKey{}).(*Stream)
	if !ok {
		return resp
	}
	watched := *resp
	watched.Trailer = resp.Trailer.Clone()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.response = watch(s, resp.Body, meter, responseCost, func() { watched.Trailer = resp.Trailer })
	watched.Body = s.response
	return &watched
}

// SetCaller names the caller that the stream counts for.
func (s *Stream) SetCaller(caller quota.Caller) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.caller = caller
	if s.request != nil && s.request.isStalled {
		s.updateCharge()
	}
}

// RecordResponse notes that a part of the response is being sent, so that the stream can no longer be refused with a
// status.
func (s *Stream) RecordResponse() {
	s.recordProgress()
	s.hasResponded.Store(true)
}

func (s *Stream) recordProgress() { s.lastProgressAt.Store(time.Now().UnixNano()) }

// IsEvicted reports whether the stream was ended to stay within the budget.
func (s *Stream) IsEvicted() bool { return s.isEvicted.Load() }

// WasEvicted reports whether ctx derives from that of an evicted stream.
func WasEvicted(ctx context.Context) bool { return errors.Is(context.Cause(ctx), errEvicted) }

// Close ends the stream and closes its bodies.
func (s *Stream) Close() {
	s.mu.Lock()
	s.isClosed = true
	s.updateTrial(false)
	s.mu.Unlock()
	s.cancel(nil)
	s.closeBodies()
}

// setStalled records the state of one body.
func (s *Stream) setStalled(body *watchedBody, isStalled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	body.isStalled = isStalled
	s.updateCharge()
}

// updateCharge tells the budget what the stream costs now. A stream that is stalled both ways counts once, so that
// the default budget holds all streams of a connection. s.mu must be held.
func (s *Stream) updateCharge() {
	c := charge{caller: s.caller}
	for _, b := range [...]*watchedBody{s.request, s.response} {
		if b != nil && b.isStalled {
			c.bytes = max(c.bytes, b.cost)
		}
	}
	s.budget.setCharge(s, c)
	s.updateTrial(c.bytes > 0)
}

func (s *Stream) evict() {
	s.budget.admission.recordEviction()
	defer gctuning.Conserve()
	s.cancel(errEvicted) // first, so that the closed bodies are not taken for a fault of the caller or the replica
	s.closeBodies()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.response != nil && !s.isClosed {
		// A deadline in the past interrupts the blocked write and resets the stream.
		_ = http.NewResponseController(s.writer).SetWriteDeadline(time.Unix(1, 0))
	}
}

// closeBodies discards what net/http has buffered for the stream.
func (s *Stream) closeBodies() {
	s.mu.Lock()
	bodies := [...]*watchedBody{s.request, s.response}
	s.mu.Unlock()
	for _, body := range bodies {
		if body != nil {
			_ = body.Close()
		}
	}
}
