package eventloop

import (
	"bytes"
	"hash/maphash"
)

// requestCache remembers a connection's last call. Once a connection has sent the same header twice, it keeps
// the whole exchange so that further identical requests need no parsing.
type requestCache struct {
	headerHash uint64
	exchange   *exchange // nil if nothing is cached
}

var hashSeed = maphash.MakeSeed()

// store caches a finished exchange if its header repeats the previous one. Otherwise it puts the exchange
// back into exchangePool.
func (c *requestCache) store(x *exchange) {
	headerHash := maphash.Bytes(hashSeed, x.rawRequest[:x.headerLen])
	if headerHash != c.headerHash {
		c.headerHash = headerHash
		exchangePool.Put(x)
		return
	}
	c.exchange, x.rawResponse = x, nil // free the response, so that an idle connection holds little memory
}

// hasSameHeaderAndSize reports whether data equals the exchange's request except for the content of its body.
func (x *exchange) hasSameHeaderAndSize(data []byte) bool {
	return len(data) == len(x.rawRequest) && bytes.Equal(data[:x.headerLen], x.rawRequest[:x.headerLen])
}
