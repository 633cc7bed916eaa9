package queueclient

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func FuzzChunkCodecMatchesProtobuf(f *testing.F) {
	chunk, err := proto.Marshal(&wire.ReadPayloadResponse{Data: []byte("part")})
	if err != nil {
		f.Fatal(err)
	}
	withNewerField := protowire.AppendVarint(protowire.AppendTag(bytes.Clone(chunk), 2, protowire.VarintType), 7)
	for _, seed := range [][]byte{nil, chunk, chunk[:3], bytes.Repeat(chunk, 2), withNewerField} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, encoded []byte) {
		var got, want wire.ReadPayloadResponse
		err, wantErr := chunkCodec{}.Unmarshal(encoded, &got), proto.Unmarshal(encoded, &want)
		if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(&got, &want) {
			t.Errorf("Unmarshal(%x) = %v, %v, want %v, %v", encoded, &got, err, &want, wantErr)
		}
	})
}
