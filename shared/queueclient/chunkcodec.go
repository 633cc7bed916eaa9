package queueclient

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// chunkCodec is Connect's protobuf codec, except that it decodes the chunks of a Body into recycled memory.
type chunkCodec struct{}

func (chunkCodec) Name() string { return "proto" }

func (chunkCodec) Marshal(value any) ([]byte, error) {
	message, ok := value.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("%T is not a protobuf message", value)
	}
	return proto.Marshal(message)
}

func (chunkCodec) Unmarshal(encoded []byte, value any) error {
	if chunk, isChunk := value.(*wire.ReadPayloadResponse); isChunk {
		if data, ok := onlyBytesField(encoded); ok {
			chunk.Data = wire.ClonePart(data)
			return nil
		}
	}
	message, ok := value.(proto.Message)
	if !ok {
		return fmt.Errorf("%T is not a protobuf message", value)
	}
	return proto.Unmarshal(encoded, message)
}

// onlyBytesField returns the bytes in field 1 of a message that has no other field.
func onlyBytesField(encoded []byte) (data []byte, ok bool) {
	number, fieldType, tagSize := protowire.ConsumeTag(encoded)
	if tagSize < 0 || number != 1 || fieldType != protowire.BytesType {
		return nil, false
	}
	data, size := protowire.ConsumeBytes(encoded[tagSize:])
	return data, tagSize+size == len(encoded)
}
