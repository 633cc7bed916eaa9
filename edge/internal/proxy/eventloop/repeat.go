package eventloop

import (
	"bytes"
	"hash/maphash"
)

// last is what a connection keeps of its last call. A connection that has sent the same head twice keeps the whole
// exchange, so that the next such request is not read again.
type last struct {
	sum uint64    // of the request's head
	x   *exchange // nil: none is kept
}

var seed = maphash.MakeSeed()

// keep an exchange that has ended, or let other connections use its memory.
func (l *last) keep(x *exchange) {
	sum := maphash.Bytes(seed, x.came[:x.head])
	if sum != l.sum {
		l.sum = sum
		exchanges.Put(x)
		return
	}
	l.x, x.early = x, nil // an idle connection holds little memory
}

// repeatedBy says whether a request is that of the exchange, but for the bytes of its body.
func (x *exchange) repeatedBy(came []byte) bool {
	return len(came) == len(x.came) && bytes.Equal(came[:x.head], x.came[:x.head])
}
