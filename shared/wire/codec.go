package wire

import (
	"fmt"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Codec replaces Connect's protobuf codec, with the same name and encoding. It has a hand-written fast path
// for what nearly all batches consist of: Accept operations, which enqueue async calls, and their results.
// That path uses no reflection, and makes a few allocations per batch instead of six per operation.
// Everything else falls back to the protobuf library. FuzzCodec checks that both agree (ADR 29).
type Codec struct{}

// Name returns the name of the encoding in the content type.
func (Codec) Name() string { return "proto" }

// Marshal encodes a message.
func (c Codec) Marshal(message any) ([]byte, error) { return c.MarshalAppend(nil, message) }

// MarshalAppend appends the encoding of message to b. Connect uses this method if a codec has it.
func (Codec) MarshalAppend(b []byte, message any) ([]byte, error) {
	m, ok := message.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("encoding: %T is not a protobuf message", message)
	}
	switch m := m.(type) {
	case *SubmitRequest:
		if len(m.unknownFields) == 0 {
			return appendOps(b, m.GetOps())
		}
	case *SubmitResponse:
		if len(m.unknownFields) == 0 {
			return appendResults(b, m.GetResults())
		}
	}
	return proto.MarshalOptions{}.MarshalAppend(b, m)
}

// Unmarshal decodes data into message. It keeps no reference to data.
func (Codec) Unmarshal(data []byte, message any) error {
	switch m := message.(type) {
	case *SubmitRequest:
		if ops, fitsFastPath := decodeOps(data); fitsFastPath {
			m.Reset()
			m.Ops = ops
			return nil
		}
	case *SubmitResponse:
		if results, fitsFastPath := decodeResults(data); fitsFastPath {
			m.Reset()
			m.Results = results
			return nil
		}
	}
	m, ok := message.(proto.Message)
	if !ok {
		return fmt.Errorf("decoding: %T is not a protobuf message", message)
	}
	return proto.Unmarshal(data, m)
}

// OpSize returns the encoded size of op within a batch, in bytes, including its one-byte tag and its length.
func OpSize(op *Op) int {
	size := opContentSize(op)
	return 1 + protowire.SizeBytes(size)
}

// fastPathAccept returns the Accept in op if the fast path can encode it, and nil otherwise.
func fastPathAccept(op *Op) *Accept {
	if a, ok := op.GetOp().(*Op_Accept); ok && a.Accept != nil && len(op.unknownFields) == 0 &&
		len(a.Accept.unknownFields) == 0 &&
		a.Accept.GetCallerKind() >= 0 && utf8.ValidString(a.Accept.GetFunction()) &&
		utf8.ValidString(a.Accept.GetIdempotencyKey()) &&
		utf8.ValidString(a.Accept.GetWorkload()) {
		return a.Accept
	}
	return nil
}

// opContentSize returns the encoded size of op without its own tag and length, in bytes.
func opContentSize(op *Op) int {
	if a := fastPathAccept(op); a != nil {
		return 1 + protowire.SizeBytes(acceptSize(a))
	}
	return proto.Size(op)
}

func acceptSize(a *Accept) int {
	size := bytesFieldSize(len(a.GetId())) + bytesFieldSize(len(a.GetFunction())) + bytesFieldSize(len(a.GetPayload())) +
		varintFieldSize(a.GetSize()) +
		varintFieldSize(a.GetDelayMs()) + varintFieldSize(a.GetMaxAgeMs()) + varintFieldSize(a.GetKeepResultMs()) +
		bytesFieldSize(len(a.GetIdempotencyKey())) +
		bytesFieldSize(len(a.GetRequestHash())) + varintFieldSize(uint64(a.GetParts())) + varintFieldSize(a.GetBodySize()) +
		varintFieldSize(a.GetRunSession()) +
		varintFieldSize(uint64(a.GetCallerKind())) + bytesFieldSize(len(a.GetCaller()))
	if a.GetBodySum() != 0 {
		size += 1 + protowire.SizeFixed32()
	}
	if n := len(a.GetWorkload()); n > 0 {
		// Workload is field 16, the first whose tag takes two bytes.
		size += protowire.SizeTag(16) + protowire.SizeBytes(n)
	}
	if n := len(a.GetAttributes()); n > 0 {
		size += protowire.SizeTag(17) + protowire.SizeBytes(n)
	}
	return size
}

// bytesFieldSize returns the encoded size of an n-byte field whose number is below 16. An empty field is omitted.
func bytesFieldSize(n int) int {
	if n == 0 {
		return 0
	}
	return 1 + protowire.SizeBytes(n)
}

// varintFieldSize returns the encoded size of a varint field whose number is below 16. A zero field is omitted.
func varintFieldSize(v uint64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(v)
}

// appendOps appends the operations of a batch. Field 1 is both SubmitRequest.Ops and, within an Op, the
// Accept.
func appendOps(b []byte, ops []*Op) ([]byte, error) {
	for _, op := range ops {
		b = protowire.AppendTag(b, 1, protowire.BytesType)
		a := fastPathAccept(op)
		if a == nil {
			var err error
			b, err = appendMessage(b, op)
			if err != nil {
				return nil, err
			}
			continue
		}
		size := acceptSize(a)
		b = protowire.AppendVarint(b, uint64(1+protowire.SizeBytes(size)))
		b = protowire.AppendTag(b, 1, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(size))
		b = appendAccept(b, a)
	}
	return b, nil
}

// appendMessage appends m with its length prefix, using the protobuf library.
func appendMessage(b []byte, m proto.Message) ([]byte, error) {
	b = protowire.AppendVarint(b, uint64(proto.Size(m)))
	// The error is not wrapped, because Connect does that.
	return proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, m)
}

// appendAccept appends the fields of a. The numbers are the field numbers of Accept in slimfaas.proto.
func appendAccept(b []byte, a *Accept) []byte {
	b = appendBytesField(b, 1, a.GetId())
	b = appendStringField(b, 2, a.GetFunction())
	b = appendBytesField(b, 3, a.GetPayload())
	b = appendVarintField(b, 4, a.GetSize())
	b = appendVarintField(b, 5, a.GetDelayMs())
	b = appendVarintField(b, 6, a.GetMaxAgeMs())
	b = appendVarintField(b, 7, a.GetKeepResultMs())
	b = appendStringField(b, 8, a.GetIdempotencyKey())
	b = appendBytesField(b, 9, a.GetRequestHash())
	b = appendVarintField(b, 10, uint64(a.GetParts()))
	b = appendVarintField(b, 11, a.GetBodySize())
	if a.GetBodySum() != 0 {
		b = protowire.AppendTag(b, 12, protowire.Fixed32Type)
		b = protowire.AppendFixed32(b, a.GetBodySum())
	}
	b = appendVarintField(b, 13, a.GetRunSession())
	b = appendVarintField(b, 14, uint64(a.GetCallerKind()))
	b = appendBytesField(b, 15, a.GetCaller())
	b = appendStringField(b, 16, a.GetWorkload())
	return appendBytesField(b, 17, a.GetAttributes())
}

func appendBytesField(b []byte, number protowire.Number, v []byte) []byte {
	if len(v) == 0 {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, number, protowire.BytesType), v)
}

func appendStringField(b []byte, number protowire.Number, v string) []byte {
	if v == "" {
		return b
	}
	return protowire.AppendString(protowire.AppendTag(b, number, protowire.BytesType), v)
}

func appendVarintField(b []byte, number protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, number, protowire.VarintType), v)
}

// appendResults appends the results of a batch. Results with a nested message or unusual values use the
// protobuf library.
func appendResults(b []byte, results []*OpResult) ([]byte, error) {
	for _, r := range results {
		b = protowire.AppendTag(b, 1, protowire.BytesType)
		if r == nil || r.GetRun() != nil || r.GetData() != nil || r.GetCode() < 0 || r.GetReason() < 0 ||
			len(r.unknownFields) > 0 || !utf8.ValidString(r.GetDetail()) {
			var err error
			b, err = appendMessage(b, r)
			if err != nil {
				return nil, err
			}
			continue
		}
		size := varintFieldSize(uint64(r.GetCode())) + bytesFieldSize(len(r.GetDetail())) + varintFieldSize(r.GetIndex()) +
			varintFieldSize(protowire.EncodeBool(r.GetRepeated())) + bytesFieldSize(len(r.GetId())) +
			varintFieldSize(uint64(r.GetReason()))
		b = protowire.AppendVarint(b, uint64(size))
		b = appendVarintField(b, 1, uint64(r.GetCode()))
		b = appendStringField(b, 2, r.GetDetail())
		b = appendVarintField(b, 3, r.GetIndex())
		b = appendVarintField(b, 4, protowire.EncodeBool(r.GetRepeated()))
		b = appendBytesField(b, 5, r.GetId())
		b = appendVarintField(b, 15, uint64(r.GetReason()))
	}
	return b, nil
}

// countField1Elements counts the elements of repeated field 1, which holds the operations or the results of a
// batch. fitsFastPath is false if data has anything else.
func countField1Elements(data []byte) (n int, fitsFastPath bool) {
	for len(data) > 0 {
		_, rest, ok := cutField1(data)
		if !ok {
			return 0, false
		}
		n, data = n+1, rest
	}
	return n, true
}

// cutField1 returns the content of the field 1 at the start of data, without its tag and length, and the
// rest of data.
func cutField1(data []byte) (m, rest []byte, ok bool) {
	const tag = 1<<3 | byte(protowire.BytesType)
	if len(data) == 0 || data[0] != tag {
		return nil, nil, false
	}
	m, n := protowire.ConsumeBytes(data[1:])
	if n < 0 {
		return nil, nil, false
	}
	return m, data[1+n:], true
}

// decodeOps decodes a batch that has only Accepts, each with its fields in order and at most once. Otherwise
// fitsFastPath is false. All decoded byte slices share one copy of data.
func decodeOps(data []byte) (ops []*Op, fitsFastPath bool) {
	n, fitsFastPath := countField1Elements(data)
	if !fitsFastPath || n == 0 {
		return nil, fitsFastPath
	}
	data = append([]byte(nil), data...)
	type opStorage struct {
		op     Op
		oneof  Op_Accept
		accept Accept
	}
	storage := make([]opStorage, n)
	ops = make([]*Op, n)
	prevFunction := "" // the function name is usually repeated, and reusing it saves an allocation
	for i := range ops {
		var op []byte
		op, data, _ = cutField1(data)
		encoded, rest, ok := cutField1(op)
		s := &storage[i]
		if !ok || len(rest) > 0 || !s.accept.decode(encoded, prevFunction) {
			return nil, false
		}
		prevFunction = s.accept.Function
		s.oneof.Accept = &s.accept
		s.op.Op = &s.oneof
		ops[i] = &s.op
	}
	return ops, true
}

// decode is the inverse of appendAccept, and returns false for any other encoding. It reuses prevFunction if
// the function name is equal.
func (a *Accept) decode(b []byte, prevFunction string) bool {
	f := fieldReader{unread: b}
	for f.next() {
		switch f.fieldNumber {
		case 1:
			a.Id = f.bytes()
		case 2:
			if v := f.bytes(); string(v) == prevFunction {
				a.Function = prevFunction
			} else {
				a.Function = f.validString(v)
			}
		case 3:
			a.Payload = f.bytes()
		case 4:
			a.Size = f.varint()
		case 5:
			a.DelayMs = f.varint()
		case 6:
			a.MaxAgeMs = f.varint()
		case 7:
			a.KeepResultMs = f.varint()
		case 8:
			a.IdempotencyKey = f.validString(f.bytes())
		case 9:
			a.RequestHash = f.bytes()
		case 10:
			a.Parts = uint32(f.varint()) // truncated to 32 bits, as by the protobuf library
		case 11:
			a.BodySize = f.varint()
		case 12:
			a.BodySum = f.fixed32()
		case 13:
			a.RunSession = f.varint()
		case 14:
			a.CallerKind = CallerKind(f.varint()) // truncated to 32 bits, as by the protobuf library
		case 15:
			a.Caller = f.bytes()
		case 16:
			a.Workload = f.validString(f.bytes())
		case 17:
			a.Attributes = f.bytes()
		default:
			return false
		}
	}
	return !f.unsupported
}

// decodeResults decodes a batch of results that have no nested messages. Otherwise fitsFastPath is false.
func decodeResults(data []byte) (results []*OpResult, fitsFastPath bool) {
	n, fitsFastPath := countField1Elements(data)
	if !fitsFastPath || n == 0 {
		return nil, fitsFastPath
	}
	storage := make([]OpResult, n)
	results = make([]*OpResult, n)
	for i := range results {
		var encoded []byte
		encoded, data, _ = cutField1(data)
		if !storage[i].decode(encoded) {
			return nil, false
		}
		results[i] = &storage[i]
	}
	return results, true
}

// decode decodes one result as appendResults writes it on the fast path, and returns false for any other
// encoding.
func (r *OpResult) decode(b []byte) bool {
	f := fieldReader{unread: b}
	for f.next() {
		switch f.fieldNumber {
		case 1:
			r.Code = Code(f.varint()) // truncated to 32 bits, as by the protobuf library
		case 2:
			r.Detail = f.validString(f.bytes())
		case 3:
			r.Index = f.varint()
		case 4:
			r.Repeated = protowire.DecodeBool(f.varint())
		case 5:
			r.Id = append([]byte(nil), f.bytes()...)
		case 15:
			r.Reason = Reason(f.varint())
		default:
			return false
		}
	}
	return !f.unsupported
}

// fieldReader reads the fields of one message, which must be in ascending order and not repeat.
type fieldReader struct {
	unread      []byte
	fieldNumber protowire.Number
	wireType    protowire.Type
	unsupported bool // the input is malformed or unusual, and is left to the protobuf library
}

// next reads the tag of the next field, and reports whether there is a field that the fast path can decode.
func (f *fieldReader) next() bool {
	if f.unsupported || len(f.unread) == 0 {
		return false
	}
	number, wireType, n := protowire.ConsumeTag(f.unread)
	if n < 0 || number <= f.fieldNumber {
		f.unsupported = true
		return false
	}
	f.fieldNumber, f.wireType, f.unread = number, wireType, f.unread[n:]
	return true
}

// consume skips the n bytes of the current field's value, and reports whether the value is valid. It is not
// if the field is not of wantType, or if n is negative, which is how protowire reports an error.
func (f *fieldReader) consume(wantType protowire.Type, n int) bool {
	if f.unsupported || f.wireType != wantType || n < 0 {
		f.unsupported = true
		return false
	}
	f.unread = f.unread[n:]
	return true
}

func (f *fieldReader) varint() uint64 {
	v, n := protowire.ConsumeVarint(f.unread)
	if !f.consume(protowire.VarintType, n) {
		return 0
	}
	return v
}

func (f *fieldReader) fixed32() uint32 {
	v, n := protowire.ConsumeFixed32(f.unread)
	if !f.consume(protowire.Fixed32Type, n) {
		return 0
	}
	return v
}

func (f *fieldReader) bytes() []byte {
	v, n := protowire.ConsumeBytes(f.unread)
	if !f.consume(protowire.BytesType, n) {
		return nil
	}
	return v[:len(v):len(v)]
}

// validString returns v as a string. If v is not valid UTF-8, it marks the input as unsupported.
func (f *fieldReader) validString(v []byte) string {
	if !utf8.Valid(v) {
		f.unsupported = true
		return ""
	}
	return string(v)
}
