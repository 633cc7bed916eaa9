package streamapi

import (
	"bytes"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const maxPreviewBytes = 1 << 10

// isPeek reports whether the caller inspects a stream. It then gets previews, and does not count as a reader.
func (r *request) isPeek() bool {
	peek, _ := userinput.Bool(r.query["peek"])
	return peek
}

// preview returns the beginning of a message's body, or "" if that is not text.
func (r *request) preview(m stream.Message, stored *wire.StoredRequest) string {
	body := stored.GetBody()
	if m.Body != nil {
		body, _ = r.Node.BodyPart(m.Body.Seq, 0) // a message that has just expired gets no preview
	}
	body = truncate.Prefix(body, maxPreviewBytes)
	if !utf8.Valid(body) || bytes.IndexByte(body, 0) >= 0 {
		return ""
	}
	return string(body)
}
