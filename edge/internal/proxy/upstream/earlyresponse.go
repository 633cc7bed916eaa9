package upstream

import (
	"net/http"
	"sync/atomic"
	"time"
)

// uploadStallTimeout is how long an upload may make no progress once the replica has acknowledged it. A write to a
// full socket blocks until a third of its buffer, which can hold 4 MB, has been read, so even a steady reader causes
// long pauses.
const uploadStallTimeout = 15 * time.Second

// challengeStallTimeout is the same limit after an authentication challenge, where no data can be lost.
const challengeStallTimeout = time.Second

// UploadOutlivesResponse reports whether the rest of a request body must still be sent after the end of resp. A handler
// may acknowledge a request first, and read it afterwards. A body of unknown length is excluded, because it may go on
// until its sender sees the end of the response.
func UploadOutlivesResponse(r *http.Request, resp *http.Response) bool {
	isSuccess := resp.StatusCode >= 200 && resp.StatusCode <= 299
	return r.ContentLength > 0 && isSuccess && !resp.Close
}

// AwaitUpload waits until done is closed, or progress has stopped growing.
func AwaitUpload(done <-chan struct{}, progress *atomic.Int64) {
	awaitProgress(done, progress, uploadStallTimeout, nil)
}

// AwaitChallengedUpload is like AwaitUpload for a body that the caller will send again.
func AwaitChallengedUpload(done <-chan struct{}, progress *atomic.Int64) {
	awaitProgress(done, progress, challengeStallTimeout, nil)
}

// awaitProgress reports whether done was closed before progress had stood still for stallTimeout. isExcused may be nil.
// While it returns true, no progress is expected.
func awaitProgress(
	done <-chan struct{}, progress *atomic.Int64, stallTimeout time.Duration, isExcused func() bool,
) bool {
	for last, progressAt := progress.Load(), time.Now(); time.Since(progressAt) < stallTimeout; {
		select {
		case <-done:
			return true
		case <-time.After(challengeStallTimeout): // the shorter of the two limits
		}
		if current := progress.Load(); current != last || (isExcused != nil && isExcused()) {
			last, progressAt = current, time.Now()
		}
	}
	return false
}
