package storedrequest

import "sync"

// The sizes of the buffers that BorrowBody reuses, in bytes. A smaller body is cheap to allocate. The largest has room
// for an event at the default limit.
const (
	bodyBufferStep     = 16 << 10
	maxBodyBufferBytes = 1<<20 + bodyBufferStep
)

// bodyBuffers has a pool for each multiple of bodyBufferStep, so a buffer is less than one step larger than the budget
// knows. Allocating large bodies would keep the garbage collector running, because an edge has a small heap.
var bodyBuffers [maxBodyBufferBytes/bodyBufferStep + 1]sync.Pool

// moveBody returns a copy of body with the given capacity. The previous memory of a borrowed body is reused at once.
func (r *Reservation) moveBody(body []byte, capacity int) []byte {
	var buffer *[]byte
	if r.lendsBody && capacity > bodyBufferStep && capacity <= maxBodyBufferBytes {
		buffer = takeBodyBuffer(capacity)
		body = append((*buffer)[:0:capacity], body...)
	} else {
		body = append(make([]byte, 0, capacity), body...)
	}
	r.returnBuffer()
	r.buffer = buffer
	return body
}

func takeBodyBuffer(minBytes int) *[]byte {
	steps := (minBytes + bodyBufferStep - 1) / bodyBufferStep
	if buffer, ok := bodyBuffers[steps].Get().(*[]byte); ok {
		return buffer
	}
	return new(make([]byte, steps*bodyBufferStep))
}

func (r *Reservation) returnBuffer() {
	if r.buffer != nil {
		bodyBuffers[len(*r.buffer)/bodyBufferStep].Put(r.buffer)
		r.buffer = nil
	}
}
