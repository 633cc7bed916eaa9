package wire

import (
	"testing"

	"google.golang.org/protobuf/proto"
)

func TestOpSizeMatchesLibrary(t *testing.T) {
	t.Parallel()
	for _, payloadBytes := range []int{0, 100, 200, 40_000} { // lengths of one, two and three bytes
		op := &Op{Op: &Op_Accept{Accept: &Accept{Function: "f", Payload: make([]byte, payloadBytes)}}}
		batch := &SubmitRequest{Ops: []*Op{op}}
		data, err := proto.Marshal(batch)
		if err != nil || OpSize(op) != len(data) {
			t.Fatalf("encoded to %d bytes with error %v, but OpSize is %d", len(data), err, OpSize(op))
		}
	}
}
