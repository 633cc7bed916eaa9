package worker

import (
	"fmt"
	"io"
	"net/http"
	"strconv"

	"golang.org/x/net/http/httpguts"

	header "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
)

// begin takes the head of the answer to a sync call. A second head is ignored.
func (x *call) begin(payload []byte) {
	response, err := responseOf(payload) //nolint:bodyclose // the end of the call frees the body
	if err != nil {
		x.decide(nil, fmt.Errorf("%w: %w", upstream.ErrHeader, err))
		return
	}
	if status := response.StatusCode; x.method != http.MethodHead &&
		status != http.StatusNoContent && status != http.StatusNotModified {
		response.Body = &answerBody{call: x, left: response.ContentLength}
	}
	x.decide(response, nil)
}

// responseOf makes an answer without a body, whose head is valid HTTP.
func responseOf(payload []byte) (*http.Response, error) {
	given, err := protocol.ReadAnswer(payload)
	if err != nil {
		return nil, err //nolint:wrapcheck // the error names the step
	}
	r := &http.Response{StatusCode: given.StatusCode, Header: http.Header{}, Body: http.NoBody, ContentLength: -1}
	for name, values := range given.Headers {
		for _, value := range values {
			if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
				return nil, fmt.Errorf("the header field %.100q has characters that HTTP does not allow", name)
			}
			name = http.CanonicalHeaderKey(name)
			if !header.Hop(name) && !header.Ours(name) {
				r.Header[name] = append(r.Header[name], value)
			}
		}
	}
	if lengths := r.Header["Content-Length"]; lengths != nil {
		length, err := strconv.ParseUint(lengths[0], 10, 63)
		if err != nil || len(lengths) > 1 {
			return nil, fmt.Errorf("the Content-Length %.100q is not one number", lengths)
		}
		r.ContentLength = int64(length) //nolint:gosec // the length was parsed with 63 bits
	}
	return r, nil
}

// answerBody is the body of an answer, as the worker sends it.
type answerBody struct {
	call *call
	left int64 // bytes that the worker has announced, and that were not read yet; negative: not known
}

func (b *answerBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, io.EOF
	}
	if b.left > 0 {
		p = p[:min(int64(len(p)), b.left)]
	}
	n, err := b.call.body.read(p, b.call.conn.syncTimeout)
	if b.left > 0 {
		b.left -= int64(n)
		if err == io.EOF { //nolint:errorlint // the spool does not wrap EOF
			err = io.ErrUnexpectedEOF
		}
	}
	return n, err
}

// Close implements io.Closer. The end of the exchange frees what the body holds.
func (*answerBody) Close() error { return nil }
