package streamapi

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	api "github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxScannedMessages limits how many messages one page examines, because writes wait meanwhile. It matters only if
	// most of them are hidden from the caller, who then gets a short page with a cursor.
	maxScannedMessages = 10_000
	// partsPerChunk is how many parts of a large body one response holds.
	partsPerChunk = 4
)

func messageID(info stream.Info, number uint64) string {
	return string(api.AppendMessageID(nil, info.GenerationOf(number), number))
}

func earliestID(info stream.Info) *string {
	if info.Count == 0 {
		return nil
	}
	return new(messageID(info, info.First))
}

// parsePosition returns the number in a message ID, which must be from lowest to the stream's last. errorText is the
// Error of a 400.
func parsePosition(id string, info stream.Info, lowest uint64, errorText string) (uint64, error) {
	generation, number, ok := api.ParseMessageID(id)
	switch {
	case !ok:
		return 0, refuse(api.BadRequest(errorText,
			"A message ID consists of 32 hexadecimal digits, an underscore and 20 decimal digits."))
	case generation != info.GenerationOf(number), number < lowest:
		return 0, refuse(api.Gone(earliestID(info)))
	case number > info.Last:
		return 0, refuse(api.BadRequest(errorText,
			fmt.Sprintf("Message %d is beyond the end of the stream, whose last message is %d.", number, info.Last)))
	}
	return number, nil
}

// seesMessage reports whether the caller may read a message. What a function publishes stays in its namespace.
func (r *request) seesMessage(m stream.Message) bool {
	if m.Audience == nil || stream.AudienceIncludes(*m.Audience, r.GetCaller().GetNamespace()) {
		return true
	}
	return api.SeesNamespace(r.GetCaller(), *m.Audience)
}

func (r *request) listMessages(ctx context.Context) (any, error) {
	page := api.Page[api.Message]{Items: []api.Message{}}
	var found []stream.Message
	var info stream.Info
	err := r.viewStream(func(s *stream.Stream, current stream.Info) error {
		info = current
		limit, err := r.parseLimit()
		if err != nil {
			return err
		}
		number, err := r.parseStart(s, info)
		if err != nil {
			return err
		}
		for end := min(info.Last, number+maxScannedMessages); number < end && len(found) < limit; {
			number++
			if m, ok := s.Message(number); ok && r.seesMessage(m) {
				found = append(found, m)
			}
		}
		if number < info.Last {
			page.NextCursor = new(messageID(info, number))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	r.recordRead()
	for _, m := range found {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		stored, _ := r.readRequest(m) // a message that has just expired is listed without its content type
		page.Items = append(page.Items, r.describeMessage(info, m, stored))
	}
	page.Snapshot = r.snapshot
	return page, nil
}

// parseStart returns the number of the message after which a page starts.
func (r *request) parseStart(s *stream.Stream, info stream.Info) (uint64, error) {
	if after := r.query["after"]; after != "" {
		return parsePosition(after, info, info.First-1, "Invalid pagination.")
	}
	if r.query["tail"] == "" {
		return info.First - 1, nil
	}
	count, err := strconv.Atoi(r.query["tail"])
	if err != nil || count < 1 || count > api.MaxPageSize {
		return 0, invalidPagination("The parameter tail must be a whole number from 1 to 500.")
	}
	number := info.Last
	for ; count > 0 && number >= info.First && info.Last-number < maxScannedMessages; number-- {
		if m, ok := s.Message(number); ok && r.seesMessage(m) {
			count--
		}
	}
	return number, nil
}

// findMessage returns the requested message and its stream.
func (r *request) findMessage() (m stream.Message, info stream.Info, err error) {
	err = r.viewStream(func(s *stream.Stream, current stream.Info) error {
		number, err := parsePosition(string(r.GetItem()), current, current.First, "Invalid message id.")
		if err != nil {
			return err
		}
		found, ok := s.Message(number)
		if !ok || !r.seesMessage(found) {
			return refuse(api.NotFound())
		}
		m = found
		info = current
		return nil
	})
	return m, info, err
}

func (r *request) readRequest(m stream.Message) (*wire.StoredRequest, error) {
	payload, err := r.Node.Payload(m.PayloadSeq)
	if err != nil {
		return nil, err
	}
	stored := &wire.StoredRequest{}
	return stored, proto.Unmarshal(payload, stored)
}

// explainReadError returns the refusal for a message that could not be read, which has usually just expired.
func (r *request) explainReadError(readErr error) error {
	_, _, err := r.findMessage()
	if err != nil {
		return err
	}
	return refuse(api.Unavailable("the message cannot be read from the leader's disk: " + readErr.Error() + "."))
}

func (r *request) describeMessage(info stream.Info, m stream.Message, stored *wire.StoredRequest) api.Message {
	described := api.Message{
		ID:          messageID(info, m.Number),
		AppendedAt:  time.UnixMilli(m.AppendedUnixMs).UTC(),
		PayloadSize: m.BodySize,
		Snapshot:    r.snapshot,
	}
	if r.isPeek() {
		described.Preview = new(r.preview(m, stored))
	}
	for _, h := range stored.GetHeaders() {
		if h.GetName() == "Content-Type" && len(h.GetValues()) > 0 {
			described.ContentType = new(h.GetValues()[0])
		}
	}
	return described
}

func (r *request) getMessage(context.Context) (any, error) {
	m, info, err := r.findMessage()
	if err != nil {
		return nil, err
	}
	stored, err := r.readRequest(m)
	if err != nil {
		return nil, r.explainReadError(err)
	}
	return r.describeMessage(info, m, stored), nil
}

// readBody responds with the chunk of a message's body that starts at the requested offset. Its headers keep a browser
// from running what a publisher has sent.
func (r *request) readBody(context.Context) (any, error) {
	m, info, err := r.findMessage()
	if err != nil {
		return nil, err
	}
	chunk, err := r.readChunk(m, min(r.GetOffset(), m.BodySize))
	if err != nil {
		return nil, r.explainReadError(err)
	}
	r.recordRead()
	header := r.w.Header()
	header.Set("Content-Type", "application/octet-stream")
	header.Set("Content-Disposition", `attachment; filename="`+messageID(info, m.Number)+`.bin"`)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Content-Security-Policy", "sandbox; default-src 'none'")
	header.Set("Cache-Control", "no-store")
	header.Set("ETag", `"`+messageID(info, m.Number)+`"`) // for If-Range; a message never changes
	r.w.WriteHeader(http.StatusOK)
	r.w.Response.Body = chunk
	r.bodySize = m.BodySize
	return nil, nil
}

func (r *request) readChunk(m stream.Message, offset uint64) (chunk []byte, err error) {
	if m.Body == nil {
		stored, err := r.readRequest(m)
		return stored.GetBody()[min(offset, uint64(len(stored.GetBody()))):], err
	}
	first := uint32(offset / uint64(m.Body.PartSize))
	for number := first; number < min(first+partsPerChunk, m.Body.Parts); number++ {
		part, err := r.Node.BodyPart(m.Body.Seq, number)
		if err != nil {
			return nil, err
		}
		chunk = append(chunk, part...)
	}
	return chunk[min(offset%uint64(m.Body.PartSize), uint64(len(chunk))):], nil
}
