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
// wire.StoredRequest. A truncated path ends in "…". Both results are empty if prefix cannot be parsed.
func ParseRequestPrefix(prefix []byte) (method, path string) {
	for len(prefix) > 0 {
		number, wireType, n := protowire.ConsumeTag(prefix)
		if n < 0 || wireType != protowire.BytesType || number > fieldQuery {
			break
		}
		prefix = prefix[n:]
		size, n := protowire.ConsumeVarint(prefix)
		if n < 0 {
			break
		}
		prefix = prefix[n:]
		truncated := size > uint64(len(prefix))
		text := string(prefix[:min(size, uint64(len(prefix)))])
		prefix = prefix[len(text):]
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
