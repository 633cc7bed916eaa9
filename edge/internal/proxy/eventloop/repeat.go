package eventloop

import (
	"bytes"
	"hash/maphash"
)

// requestCache remembers a connection's last call. Once a connection has sent the same header twice, it keeps
// the whole exchange so that further identical requests need no parsing.
type requestCache struct {
	headerHash uint64
	x          *exchange // nil if nothing is cached
}

var seed = maphash.MakeSeed()

// store caches a finished exchange if its header repeats the previous one, and returns it to the pool
// otherwise.
func (c *requestCache) store(x *exchange) {
	sum := maphash.Bytes(seed, x.rawRequest[:x.headerLen])
	if sum != c.headerHash {
		c.headerHash = sum
		exchangePool.Put(x)
		return
	}
	c.x, x.rawResponse = x, nil // an idle connection holds little memory
}

// isRepeatedBy reports whether data equals the exchange's request except for the content of its body.
func (x *exchange) isRepeatedBy(data []byte) bool {
	return len(data) == len(x.rawRequest) && bytes.Equal(data[:x.headerLen], x.rawRequest[:x.headerLen])
}
