package upstream

import (
	"io"
	"net/http"
	"sync"
)

// withBodyHeld returns request with a body that cannot be read until speaksHTTP2 is closed. net/http sends a request
// without waiting for the server's first frame, and so also to a server that speaks another protocol.
func withBodyHeld(request *http.Request, speaksHTTP2 <-chan struct{}) *http.Request {
	if request.Body == nil || isDone(speaksHTTP2) {
		return request
	}
	held := *request
	held.Body = &heldBody{source: request.Body, released: speaksHTTP2, closed: make(chan struct{})}
	return &held
}

// heldBody is a request body whose reads wait until released is closed. Close interrupts them.
type heldBody struct {
	source    io.ReadCloser
	released  <-chan struct{}
	closed    chan struct{}
	closeOnce sync.Once
}

func (b *heldBody) Read(p []byte) (int, error) {
	select {
	case <-b.released:
		return b.source.Read(p)
	case <-b.closed:
		return 0, http.ErrBodyReadAfterClose
	}
}

func (b *heldBody) Close() error {
	b.closeOnce.Do(func() { close(b.closed) })
	return b.source.Close()
}
