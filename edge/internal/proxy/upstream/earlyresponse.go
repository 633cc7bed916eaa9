package upstream

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// uploadStallTimeout is how long an upload may make no progress once the replica has acknowledged it. Its host
// opens the receive window in steps, so even a steady reader causes pauses, and one below about 40 kB/s can count as
// stalled.
const uploadStallTimeout = 15 * time.Second

// challengeStallTimeout is the same limit after an authentication challenge, where no data can be lost.
const challengeStallTimeout = time.Second

// ErrUploadTimeout means that the deadline has cut a body which the replica had acknowledged and was reading.
var ErrUploadTimeout = fmt.Errorf("sending the rest of the request body: %w", context.DeadlineExceeded)

// UploadOutlivesResponse reports whether the rest of a request body must still be sent after the end of resp. A handler
// may acknowledge a request first, and read it afterwards. After any other status than 2xx, the replica does not want
// the rest.
func UploadOutlivesResponse(resp *http.Response) bool {
	return resp.StatusCode >= 200 && resp.StatusCode <= 299
}

// AwaitUpload waits until done is closed, or the replica has closed its connection or stopped reading. It reports
// whether done was closed. The response must have been read to its end.
//
// written counts the bytes of the body that were passed to exchange. While awaitsSource returns true, the upload is
// waiting for more of them, and no progress is expected.
func AwaitUpload(done <-chan struct{}, exchange Exchange, written *atomic.Int64, awaitsSource func() bool) bool {
	currentProgress := uploadProgress(exchange, written)
	last, progressAt := currentProgress(), time.Now()
	// The first checks follow each other closely, because most replicas that close do so right after the response.
	for interval := time.Millisecond; time.Since(progressAt) < uploadStallTimeout; {
		select {
		case <-done:
			return true
		case <-time.After(interval):
		}
		if exchange.ReplicaHasEnded() {
			return false
		}
		if current := currentProgress(); current != last || awaitsSource() {
			last, progressAt = current, time.Now()
		}
		interval = min(2*interval, time.Second)
	}
	return false
}

// AwaitChallengedUpload waits until done is closed, or a body that the caller will send again makes no progress.
func AwaitChallengedUpload(done <-chan struct{}, written *atomic.Int64) {
	awaitProgress(done, written.Load, challengeStallTimeout, nil)
}

// progress is the state of an upload. The writes alone would hide a slow reader, because a write to a full socket
// blocks until a third of its buffer, which can hold 4 MB, has been read.
type progress struct {
	writtenBytes int64
	unackedBytes int
}

func uploadProgress(exchange Exchange, written *atomic.Int64) func() progress {
	return func() progress { return progress{writtenBytes: written.Load(), unackedBytes: exchange.UnackedBytes()} }
}

// readDetector tells a replica that reads an acknowledged body from one that ignores it. The socket buffers fill in
// both cases, so only progress after a blocked write counts.
type readDetector struct {
	last       *progress // nil before the first check, at which the buffers may still be filling
	wasBlocked bool
	hasRead    bool
}

func (d *readDetector) observe(current progress, isWriting bool) {
	if d.wasBlocked && current != *d.last {
		d.hasRead = true
	}
	d.wasBlocked = isWriting && d.last != nil
	d.last = &current
}

// UnackedBytes implements Exchange.
func (c *Conn) UnackedBytes() (n int) {
	if rawConn := c.idleChecker.rawConn; rawConn != nil {
		_ = rawConn.Control(func(fd uintptr) { n = socket.UnackedBytes(fd) }) // fails only for a closed connection
	}
	return n
}

// ReplicaHasEnded implements Exchange. Bytes after the response count too, because a server sends them when it has
// taken the body for another request.
func (c *Conn) ReplicaHasEnded() bool { return !c.idleChecker.isIdle() }

// awaitProgress reports whether done was closed before state had stayed the same for stallTimeout. isExcused may be
// nil. While it returns true, no progress is expected.
func awaitProgress[S comparable](
	done <-chan struct{}, state func() S, stallTimeout time.Duration, isExcused func() bool,
) bool {
	for last, progressAt := state(), time.Now(); time.Since(progressAt) < stallTimeout; {
		select {
		case <-done:
			return true
		case <-time.After(challengeStallTimeout): // the shorter of the two limits
		}
		if current := state(); current != last || (isExcused != nil && isExcused()) {
			last, progressAt = current, time.Now()
		}
	}
	return false
}
