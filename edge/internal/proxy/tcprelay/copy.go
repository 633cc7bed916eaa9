package tcprelay

import "sync"

const (
	smallBufferBytes = 2 << 10
	largeBufferBytes = 64 << 10
)

var largeBuffers = sync.Pool{New: func() any { return new([largeBufferBytes]byte) }}

// copyTCP is the copyFunc for two plain TCP connections.
func (r *relay) copyTCP(dst, src *end) error {
	buf := make([]byte, smallBufferBytes)
	for {
		n, err := r.copyOnce(dst, src, buf)
		if err == nil && n == len(buf) {
			err = r.copyBulk(dst, src)
		}
		if err != nil {
			return err
		}
	}
}

// copyBuffered copies through a large buffer for as long as src has bytes to read.
func (r *relay) copyBuffered(dst, src *end) error {
	buf := largeBuffers.Get().(*[largeBufferBytes]byte)
	defer largeBuffers.Put(buf)
	for hasInput(src.socket) {
		if _, err := r.copyOnce(dst, src, buf[:]); err != nil {
			return err
		}
	}
	return nil
}
