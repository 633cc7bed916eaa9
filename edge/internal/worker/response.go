package worker

import (
	"fmt"
	"io"
	"net/http"
	"strconv"

	"golang.org/x/net/http/httpguts"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
)

// startResponse parses the status and header in the payload of a ResponseStart frame, and passes the response
// to the waiting caller while its body is still to arrive. A second ResponseStart frame is ignored.
func (ca *call) startResponse(payload []byte) {
	response, err := parseResponseHeader(payload) //nolint:bodyclose // the end of the call frees the body
	if err != nil {
		ca.setOutcome(nil, fmt.Errorf("%w: %w", upstream.ErrInvalidResponse, err))
		return
	}
	if status := response.StatusCode; ca.method != http.MethodHead &&
		status != http.StatusNoContent && status != http.StatusNotModified {
		response.Body = &responseBody{call: ca, remainingBytes: response.ContentLength}
	}
	ca.setOutcome(response, nil)
}

// parseResponseHeader converts the payload of a ResponseStart frame to a response without a body, and checks
// that its header is valid HTTP.
func parseResponseHeader(payload []byte) (*http.Response, error) {
	parsed, err := protocol.ParseResponseHeader(payload)
	if err != nil {
		return nil, err
	}
	r := &http.Response{StatusCode: parsed.StatusCode, Header: http.Header{}, Body: http.NoBody, ContentLength: -1}
	for name, values := range parsed.Headers {
		for _, value := range values {
			if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
				return nil, fmt.Errorf("header %.100q contains characters that HTTP does not allow", name)
			}
			if !header.KeepsSpelling(name) {
				name = http.CanonicalHeaderKey(name)
			}
			if !header.IsHopByHop(name) && !header.IsReserved(name) {
				r.Header[name] = append(r.Header[name], value)
			}
		}
	}
	if lengths := r.Header["Content-Length"]; lengths != nil {
		length, err := strconv.ParseUint(lengths[0], 10, 63)
		if err != nil || len(lengths) > 1 {
			return nil, fmt.Errorf("invalid Content-Length %.100q", lengths)
		}
		r.ContentLength = int64(length) // cannot overflow: the length was parsed with 63 bits
	}
	return r, nil
}

// responseBody reads the body of a worker's response from the call's spool, the buffer that the connection's
// reader fills.
type responseBody struct {
	call           *call
	remainingBytes int64 // unread bytes of the announced Content-Length; negative if unknown
}

func (b *responseBody) Read(p []byte) (int, error) {
	if b.remainingBytes == 0 {
		return 0, io.EOF
	}
	if b.remainingBytes > 0 {
		p = p[:min(int64(len(p)), b.remainingBytes)]
	}
	n, err := b.call.responseSpool.read(p, b.call.conn.syncTimeout)
	if b.remainingBytes > 0 {
		b.remainingBytes -= int64(n)
		if err == io.EOF { //nolint:errorlint // the spool does not wrap EOF
			err = io.ErrUnexpectedEOF
		}
	}
	return n, err
}

// Close implements io.Closer. It does nothing, because the spool is freed when the call ends.
func (*responseBody) Close() error { return nil }
