package callview

import (
	"google.golang.org/protobuf/encoding/protowire"
)

// Protobuf field numbers of wire.StoredRequest. The fields are encoded in this order.
const (
	fieldMethod = 1
	fieldPath   = 2
	fieldQuery  = 3
)

// ParseRequestPrefix extracts the method and the path with its query from the first bytes of an encoded
// wire.StoredRequest. A truncated path ends in "…". Both results are empty if stored cannot be parsed.
func ParseRequestPrefix(stored []byte) (method, path string) {
	for len(stored) > 0 {
		number, wireType, n := protowire.ConsumeTag(stored)
		if n < 0 || wireType != protowire.BytesType || number > fieldQuery {
			break
		}
		stored = stored[n:]
		size, n := protowire.ConsumeVarint(stored)
		if n < 0 {
			break
		}
		stored = stored[n:]
		truncated := size > uint64(len(stored))
		text := string(stored[:min(size, uint64(len(stored)))])
		stored = stored[len(text):]
		if truncated {
			text += "…"
		}
		switch number {
		case fieldMethod:
			method = text
		case fieldPath:
			path = text
		case fieldQuery:
			path += "?" + text
		}
	}
	return method, path
}
