package rpc

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"io"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// loadLastResponse returns the beginning of the last response to a dead letter or to a call that is being retried, or
// "" if none is kept.
func (s *Server) loadLastResponse(c fsm.Call) (text string, bytesRead int) {
	if c.FinishedUnixMs == 0 && c.LastStatus != 0 {
		return excerptText(s.config.Dispatcher.FailedResponse(c.ID)), 0
	}
	if c.State != fsm.Dead || c.ResponseSeq == 0 {
		return "", 0
	}
	stored, err := s.config.Node.Payload(c.ResponseSeq)
	var response wire.StoredAnswer
	if err != nil || proto.Unmarshal(stored, &response) != nil { // the call may just have been redriven
		return "", 0
	}
	return excerptText(&response), len(stored)
}

// excerptText returns the beginning of a response's body as valid UTF-8. The function may have compressed the body,
// if the caller accepted that.
func excerptText(response *wire.StoredAnswer) string {
	if reason := response.GetOmitted(); reason != "" {
		return "(not stored: " + reason + ")"
	}
	encoding := ""
	for _, header := range response.GetHeaders() {
		if strings.EqualFold(header.GetName(), "Content-Encoding") {
			encoding = strings.ToLower(strings.Join(header.GetValues(), ", "))
		}
	}
	body, err := decompress(bytes.NewReader(response.GetBody()), encoding)
	if err != nil {
		return fmt.Sprintf("(a body with the Content-Encoding %.32q)", encoding)
	}
	text, _ := io.ReadAll(io.LimitReader(body, wire.MaxResponseExcerpt)) // an excerpt ends in mid-stream
	return strings.ToValidUTF8(string(text), "?")
}

func decompress(body io.Reader, encoding string) (io.Reader, error) {
	switch encoding {
	case "", "identity":
		return body, nil
	case "gzip":
		return gzip.NewReader(body)
	case "deflate":
		return zlib.NewReader(body)
	default:
		return nil, fmt.Errorf("unsupported encoding %q", encoding)
	}
}
