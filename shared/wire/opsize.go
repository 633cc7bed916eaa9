package wire

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// OpSize returns the encoded size of op within a batch, in bytes, including its one-byte tag and its length.
func OpSize(op *Op) int {
	return 1 + protowire.SizeBytes(proto.Size(op))
}
