package queueclient

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// The test sets the fields by reflection, so that it also covers fields that are added later.
func TestSplitAcceptKeepsEveryField(t *testing.T) {
	t.Parallel()
	original := &wire.Accept{}
	fields := original.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		var value protoreflect.Value
		switch field.Kind() {
		case protoreflect.BytesKind:
			value = protoreflect.ValueOfBytes([]byte(field.Name()))
		case protoreflect.StringKind:
			value = protoreflect.ValueOfString(string(field.Name()))
		case protoreflect.Uint64Kind:
			value = protoreflect.ValueOfUint64(uint64(i) + 1)
		case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
			value = protoreflect.ValueOfUint32(uint32(i) + 1)
		case protoreflect.EnumKind:
			value = protoreflect.ValueOfEnum(1)
		default:
			t.Fatalf("the field %s has a kind that this test does not know", field.Name())
		}
		original.ProtoReflect().Set(field, value)
	}
	original.Payload = bytes.Repeat([]byte("p"), 2*wire.MaxFrame+1)
	ops := splitAccept(original)
	first := proto.CloneOf(ops[0].GetAccept())
	if len(ops) != 3 || len(first.GetPayload()) != wire.MaxFrame || first.GetSize() != uint64(len(original.GetPayload())) {
		t.Fatalf("%d operations, the first has %d of %d bytes", len(ops), len(first.GetPayload()), first.GetSize())
	}
	first.Payload, first.Size = original.GetPayload(), original.GetSize()
	if !proto.Equal(first, original) {
		t.Errorf("of %v\nthere is %v", fields, first.ProtoReflect().Descriptor())
	}
}
