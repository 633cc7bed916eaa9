package message

import (
	"errors"
	"fmt"
	"io"
	"net/http"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// toStoredResponse reads resp so that the caller can fetch it later. If the body cannot be stored completely,
// it is omitted and Omitted gives the reason.
func toStoredResponse(resp *http.Response, memory *Reservation) *wire.StoredAnswer {
	s := &wire.StoredAnswer{Status: uint32(resp.StatusCode), Headers: storableResponseHeaders(resp.Header)}
	switch body, err := readResponseBody(resp, memory); {
	case errors.Is(err, ErrTooLarge):
		s.Omitted = "it was larger than is kept (1 MiB)"
	case errors.Is(err, ErrFull):
		s.Omitted = "the edge that took it had no memory left for answers at that moment"
	case err != nil:
		s.Omitted = "it broke off"
	default:
		s.Body = body
	}
	if s.Omitted == "" && proto.Size(s) > wire.MaxPayload {
		s.Body, s.Omitted = nil, "with its headers it was larger than is kept"
	}
	return s
}

// readResponseBody reads at most wire.MaxAnswerBody bytes, and charges the buffer to memory as it grows.
func readResponseBody(resp *http.Response, memory *Reservation) ([]byte, error) {
	if resp.ContentLength > wire.MaxAnswerBody && resp.Body != http.NoBody {
		return nil, ErrTooLarge
	}
	var body []byte
	for {
		if len(body) == cap(body) {
			if len(body) > wire.MaxAnswerBody {
				return nil, ErrTooLarge
			}
			step := min(max(resp.ContentLength, readStep), wire.MaxAnswerBody-int64(len(body))) + 1
			if err := memory.Grow(step); err != nil {
				return nil, err
			}
			body = append(make([]byte, 0, int64(len(body))+step), body...)
		}
		n, err := resp.Body.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		switch {
		case len(body) > wire.MaxAnswerBody:
			return nil, ErrTooLarge
		case errors.Is(err, io.EOF):
			return body, nil
		case err != nil:
			return nil, fmt.Errorf("reading the response: %w", err)
		}
	}
}
