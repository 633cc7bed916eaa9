package storedrequest

import (
	"io"
	"net/http"
	"sync/atomic"
)

// LiftableBody limits the size of a request body as http.MaxBytesReader does, until Lift is called.
type LiftableBody struct {
	io.ReadCloser
	MaxBytes int64

	bytesRead int64
	isLifted  atomic.Bool
	err       error // the limit was exceeded
}

// Lift removes the limit, unless it is already exceeded. It may be called during a Read.
func (b *LiftableBody) Lift() { b.isLifted.Store(true) }

// Read returns an *http.MaxBytesError once the limit is exceeded.
func (b *LiftableBody) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.ReadCloser.Read(p)
	b.bytesRead += int64(n)
	if excess := b.bytesRead - b.MaxBytes; excess > 0 && !b.isLifted.Load() {
		b.err = &http.MaxBytesError{Limit: b.MaxBytes}
		return n - int(excess), b.err
	}
	return n, err
}
