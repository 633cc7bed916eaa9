package tracing

import (
	"context"
	"strings"
	"unicode/utf8"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// utf8Client is an OTLP client that accepts any bytes in the strings of a span. Protobuf refuses to encode a whole
// batch if one string is not UTF-8, and callers and functions choose some of these strings.
type utf8Client struct{ otlptrace.Client }

// UploadTraces implements otlptrace.Client. It examines a batch only after a failure, because that takes longer than
// encoding it. A batch that needed a repair has not been sent, so no span arrives twice.
func (c utf8Client) UploadTraces(ctx context.Context, batch []*tracepb.ResourceSpans) error {
	err := c.Client.UploadTraces(ctx, batch)
	if err == nil {
		return nil
	}
	repaired := 0
	for _, spans := range batch {
		repaired += repairStrings(spans.ProtoReflect())
	}
	if repaired == 0 {
		return err
	}
	return c.Client.UploadTraces(ctx, batch)
}

// repairStrings replaces invalid UTF-8 with U+FFFD in a message and those within it, and returns the number of strings
// that it has changed. OTLP has no map fields.
func repairStrings(message protoreflect.Message) (repaired int) {
	repair := func(value protoreflect.Value, set func(protoreflect.Value)) {
		switch v := value.Interface().(type) {
		case protoreflect.Message:
			repaired += repairStrings(v)
		case string:
			if !utf8.ValidString(v) {
				set(protoreflect.ValueOfString(strings.ToValidUTF8(v, "\uFFFD")))
				repaired++
			}
		}
	}
	for field, value := range message.Range {
		if !field.IsList() {
			repair(value, func(valid protoreflect.Value) { message.Set(field, valid) })
			continue
		}
		list := value.List()
		for i := range list.Len() {
			repair(list.Get(i), func(valid protoreflect.Value) { list.Set(i, valid) })
		}
	}
	return repaired
}
