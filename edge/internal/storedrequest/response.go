package storedrequest

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// toStoredResponse reads a function's response to an async call into the form in which the queue stores it
// for the caller to fetch later. If the body cannot be stored completely, it is left out and the Omitted
// field gives the reason.
func toStoredResponse(resp *http.Response, reservation *Reservation) *wire.StoredAnswer {
	stored := &wire.StoredAnswer{Status: uint32(resp.StatusCode), Headers: storableResponseHeaders(resp.Header)}
	switch body, err := readResponseBody(resp, reservation); {
	case errors.Is(err, ErrTooLarge):
		stored.Omitted = "it exceeded the limit of 1 MiB"
	case errors.Is(err, ErrBudgetExhausted):
		stored.Omitted = "the edge that received it had no memory left to buffer responses"
	case err != nil:
		stored.Omitted = "it was truncated"
	default:
		stored.Body = body
	}
	if stored.Omitted == "" && proto.Size(stored) > wire.MaxPayload {
		stored.Body = nil
		stored.Omitted = "together with its headers it exceeded the size limit"
	}
	return stored
}

// readResponseBody reads at most wire.MaxResponseBody bytes, and grows the memory reservation along with its
// buffer.
func readResponseBody(resp *http.Response, reservation *Reservation) ([]byte, error) {
	if resp.ContentLength > wire.MaxResponseBody && resp.Body != http.NoBody {
		return nil, ErrTooLarge
	}
	var body []byte
	for {
		if len(body) == cap(body) {
			if len(body) > wire.MaxResponseBody {
				return nil, ErrTooLarge
			}
			growBy := min(max(resp.ContentLength, bufferGrowthBytes), wire.MaxResponseBody-int64(len(body))) + 1
			if err := reservation.Grow(growBy); err != nil {
				return nil, err
			}
			body = append(make([]byte, 0, int64(len(body))+growBy), body...)
		}
		n, err := resp.Body.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		switch {
		case len(body) > wire.MaxResponseBody:
			return nil, ErrTooLarge
		case errors.Is(err, io.EOF):
			return body, nil
		case err != nil:
			return nil, fmt.Errorf("reading the response: %w", err)
		}
	}
}

// LimitToGzip keeps a stored request from accepting any compression but gzip. Its response is read by others than its
// sender, and gzip is what the edge can unpack for them.
func LimitToGzip(request *wire.StoredRequest) {
	for _, header := range request.GetHeaders() {
		if !strings.EqualFold(header.GetName(), "Accept-Encoding") {
			continue
		}
		for coding, isAccepted := range parseAcceptEncoding(header.GetValues()) {
			if !isAccepted || coding == "gzip" || coding == "identity" {
				continue
			}
			if AcceptsGzip(header.GetValues()) {
				header.Values = []string{"gzip"}
			} else {
				header.Values = []string{"identity"}
			}
			break
		}
	}
}

// AcceptsGzip reports whether the values of an Accept-Encoding header allow gzip.
func AcceptsGzip(acceptEncoding []string) bool {
	codings := parseAcceptEncoding(acceptEncoding)
	if isAccepted, isListed := codings["gzip"]; isListed {
		return isAccepted
	}
	return codings["*"]
}

// parseAcceptEncoding reports for each listed coding whether it is accepted, or refused with q=0.
func parseAcceptEncoding(values []string) map[string]bool {
	codings := map[string]bool{}
	for item := range strings.SplitSeq(strings.ToLower(strings.Join(values, ",")), ",") {
		coding, parameter, _ := strings.Cut(item, ";")
		weight, err := strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(parameter), "q="), 64)
		if coding = strings.TrimSpace(coding); coding != "" {
			codings[coding] = err != nil || weight > 0
		}
	}
	return codings
}
