package queueclient

import (
	"encoding/binary"
	"io"
	"net/http"

	"google.golang.org/protobuf/proto"
)

// envelopeHeaderBytes is the size of what precedes each message of a Connect stream: one byte of flags, and the
// message's length in four big-endian bytes.
const envelopeHeaderBytes = 5

// requestBodyKey is the context key of the io.ReadCloser that bodyReplacingClient sends.
type requestBodyKey struct{}

// bodyReplacingClient sends the request body that it finds in a request's context, instead of Connect's own.
//
// Connect writes the header and the content of each message separately, and net/http turns every write into an
// HTTP/2 frame and a system call. With its own body, a Stream sends any number of messages in one frame.
type bodyReplacingClient struct{ client *http.Client }

// Do implements connect.HTTPClient.
func (c bodyReplacingClient) Do(r *http.Request) (*http.Response, error) {
	if body, ok := r.Context().Value(requestBodyKey{}).(io.ReadCloser); ok {
		r = r.WithContext(r.Context()) // a copy, because Connect still uses the original
		r.Body = body
	}
	return c.client.Do(r)
}

// appendEnvelope appends m to b as an uncompressed message of a Connect stream.
func appendEnvelope(b []byte, m proto.Message) ([]byte, error) {
	start := len(b) + envelopeHeaderBytes
	b, err := proto.MarshalOptions{}.MarshalAppend(append(b, make([]byte, envelopeHeaderBytes)...), m)
	if err != nil {
		return nil, err
	}
	binary.BigEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	return b, nil
}
