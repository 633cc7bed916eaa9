package proxy

import (
	"io"
	"net/http"
	"slices"
	"sync"
)

const (
	// maxReplayBytes is how much of a gRPC call's body may have been read if the call is to be sent again.
	maxReplayBytes = 64 << 10
	// minReplayBufferBytes is the first size of the buffer for those bytes, which grows as they arrive.
	minReplayBufferBytes = 512
)

// replayBody keeps the start of a gRPC call's body, so that a call that the replica refused can be sent again.
//
// A goroutine reads that start, and the attempts read from its buffer. An attempt that waits for a quiet caller
// can therefore be interrupted without closing the caller's body, and without losing the next bytes.
type replayBody struct {
	source      io.Reader
	closeSource func() // interrupts a read of source

	mu        sync.Mutex // guards all below, and the fields of the attempts
	changed   sync.Cond
	start     []byte
	err       error          // follows start
	current   *replayAttempt // nil before the first
	isStarted bool           // the goroutine was started
	isFilling bool           // the goroutine is running
	isFinal   bool           // no attempt can follow the current one
}

func newReplayBody(source io.Reader, closeSource func()) *replayBody {
	b := &replayBody{source: source, closeSource: closeSource}
	b.changed.L = &b.mu
	return b
}

// startAttempt ends the current attempt, and returns a reader of the whole body. It returns false if too much of the
// body has been read.
func (b *replayBody) startAttempt() (io.ReadCloser, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isFinal {
		return nil, false
	}
	if b.current != nil {
		b.current.isClosed = true
		b.changed.Broadcast()
	}
	b.current = &replayAttempt{body: b}
	return b.current, true
}

// isBeingRead reports whether the current attempt has begun to read.
func (b *replayBody) isBeingRead() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.current != nil && b.current.hasRead
}

// stopKeeping declares that no further attempt follows.
func (b *replayBody) stopKeeping() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isFinal = true
}

// fill reads the start of the body. One byte beyond maxReplayBytes tells whether the body ends there.
func (b *replayBody) fill() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.err == nil && !b.isFinal && len(b.start) <= maxReplayBytes {
		if len(b.start) == cap(b.start) {
			b.start = slices.Grow(b.start, min(max(minReplayBufferBytes, 3*len(b.start)), maxReplayBytes+1-len(b.start)))
		}
		free := b.start[len(b.start):min(cap(b.start), maxReplayBytes+1)]
		b.mu.Unlock()
		n, err := b.source.Read(free)
		b.mu.Lock()
		b.start = b.start[:len(b.start)+n]
		b.err = err
		b.changed.Broadcast()
	}
	b.isFilling = false
	b.changed.Broadcast() // the loop may not have run at all
}

// replayAttempt reads a replayBody from its start. Close interrupts Read.
type replayAttempt struct {
	body            *replayBody
	offset          int // in body.start
	hasRead         bool
	isReadingSource bool // the attempt is past the start
	isClosed        bool
}

func (a *replayAttempt) Read(p []byte) (int, error) {
	b := a.body
	b.mu.Lock()
	a.hasRead = true
	if !b.isStarted {
		b.isStarted = true
		b.isFilling = true
		go b.fill()
	}
	for !a.isClosed && b.isFilling && a.offset == len(b.start) {
		b.changed.Wait()
	}
	switch {
	case a.isClosed:
		b.mu.Unlock()
		return 0, http.ErrBodyReadAfterClose
	case a.offset < len(b.start) || b.err != nil:
		defer b.mu.Unlock()
		n := copy(p, b.start[a.offset:])
		a.offset += n
		if a.offset < len(b.start) {
			return n, nil
		}
		return n, b.err // with io.EOF, the last data and the end of the stream share a frame
	}
	b.isFinal = true
	b.start = nil
	a.offset = 0
	a.isReadingSource = true
	b.mu.Unlock()
	return b.source.Read(p)
}

func (a *replayAttempt) Close() error {
	b := a.body
	b.mu.Lock()
	a.isClosed = true
	isReadingSource := a.isReadingSource
	b.changed.Broadcast()
	b.mu.Unlock()
	if isReadingSource {
		b.closeSource()
	}
	return nil
}
