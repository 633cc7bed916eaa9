package stall

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	// stallDelay is how long a body must go unread before it can count as stalled. It is short because windows
	// fill uncounted in the meantime.
	stallDelay = 100 * time.Millisecond
	// minStalledBytes is how much data must be waiting in a stalled body. With less, the stream is merely quiet.
	minStalledBytes = 16 << 10
	// minProbeBytes is the first size of the buffer for that data, so that a quiet stream needs little memory.
	minProbeBytes = 512
)

// watchedBody notices when its source is stalled. net/http does not reveal how much it has buffered, so after
// stallDelay without a read, a probe reads ahead to find out whether minStalledBytes are waiting.
type watchedBody struct {
	stream *Stream
	source io.ReadCloser // Close must interrupt Read
	meter  *Meter        // of the source's connection, or nil
	cost   int64         // what it counts as while it is stalled
	// copyTrailers is called by the Read that returns io.EOF. net/http stores trailers when the source ends, which
	// a probe may cause at any moment, so the body's user has a copy of them.
	copyTrailers func()
	isStalled    bool // written with both mu and stream.mu held

	mu        sync.Mutex // guards all below
	changed   sync.Cond  // signals the end of a probe
	timer     *time.Timer
	ahead     []byte // read by the probe, and not yet by Read
	err       error  // follows ahead
	readCount uint64 // calls of Read so far
	isReading bool
	isProbing bool
	isClosed  bool
	isMetered bool // it is one of the meter's bodies
}

func watch(stream *Stream, source io.ReadCloser, meter *Meter, cost int64, copyTrailers func()) *watchedBody {
	b := &watchedBody{stream: stream, source: source, meter: meter, cost: cost, copyTrailers: copyTrailers}
	b.changed.L = &b.mu
	b.mu.Lock() // the probe uses b.timer
	defer b.mu.Unlock()
	b.updateMeter(0)
	b.timer = time.AfterFunc(stallDelay, b.probe)
	return b
}

func (b *watchedBody) Read(p []byte) (n int, err error) {
	if b.stream.isOnTrial() {
		p = p[:min(len(p), trialFrameBytes)]
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.readCount++
	b.isReading = true
	b.setStalled(false)
	b.updateMeter(0)
	for b.isProbing && len(b.ahead) == 0 {
		b.changed.Wait()
	}
	switch {
	case b.isClosed:
		err = http.ErrBodyReadAfterClose
	case len(b.ahead) > 0:
		n = copy(p, b.ahead)
		b.ahead = b.ahead[n:]
	case b.err != nil:
		err = b.err
	default:
		b.ahead = nil
		b.mu.Unlock()
		n, err = b.source.Read(p)
		b.mu.Lock()
		b.err = err
	}
	if err == io.EOF && b.copyTrailers != nil { // Read returns io.EOF unwrapped
		b.copyTrailers()
		b.copyTrailers = nil
	}
	b.isReading = false
	b.stream.recordProgress()
	b.updateMeter(n)
	b.restartTimer()
	return n, err
}

// probe reads ahead until the body proves to be stalled, ends, or is read again.
func (b *watchedBody) probe() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isReading || b.isProbing {
		return // whichever it is restarts the timer
	}
	b.isProbing = true
	readCount := b.readCount
	for b.isOpen() && b.readCount == readCount && len(b.ahead) < minStalledBytes {
		size := minStalledBytes - len(b.ahead)
		if len(b.ahead) < minProbeBytes {
			size = minProbeBytes - len(b.ahead)
		}
		b.ahead = slices.Grow(b.ahead, size)
		free := b.ahead[len(b.ahead):][:size]
		b.mu.Unlock()
		n, err := b.source.Read(free)
		b.mu.Lock()
		b.ahead = b.ahead[:len(b.ahead)+n] // Read only removes from the front, so free still follows
		b.err = err
	}
	b.isProbing = false
	b.changed.Broadcast()
	if b.readCount != readCount {
		b.restartTimer()
		return
	}
	b.setStalled(b.isOpen())
	b.updateMeter(0)
}

// isOpen reports whether the source may have more data. b.mu must be held.
func (b *watchedBody) isOpen() bool { return b.err == nil && !b.isClosed }

// restartTimer schedules the next probe. b.mu must be held.
func (b *watchedBody) restartTimer() {
	if b.isOpen() {
		b.timer.Reset(stallDelay)
	}
}

// setStalled reports a change to the stream. b.mu must be held.
func (b *watchedBody) setStalled(isStalled bool) {
	if b.isStalled != isStalled {
		b.stream.setStalled(b, isStalled)
	}
}

// updateMeter reports the body's state to the meter, and that readBytes have been read. b.mu must be held.
func (b *watchedBody) updateMeter(readBytes int) {
	wasMetered := b.isMetered
	b.isMetered = b.isOpen() && !b.isStalled
	switch {
	case b.isMetered && !wasMetered:
		b.meter.add(-int64(readBytes), 1)
	case b.isMetered == wasMetered:
		if readBytes > 0 {
			b.meter.add(-int64(readBytes), 0)
		}
	case errors.Is(b.err, io.EOF):
		b.meter.add(-int64(readBytes), -1)
	default:
		// Its data now counts as stalled, or is discarded. Err towards too much, because a needless pause delays the
		// probes of the connection's other streams.
		b.meter.add(-RequestWindow, -1)
	}
}

// Close closes the source, once. It interrupts Read.
func (b *watchedBody) Close() error {
	b.mu.Lock()
	wasClosed := b.isClosed
	b.isClosed = true
	b.timer.Stop()
	b.setStalled(false)
	b.updateMeter(0)
	b.mu.Unlock()
	if wasClosed {
		return nil
	}
	return b.source.Close()
}
