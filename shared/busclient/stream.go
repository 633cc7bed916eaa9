package busclient

import (
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"
)

// replyStreams routes the replies to the RequestStream calls of one NATS connection. All calls share one
// subscription, because the server limits the subscriptions per client, and a client may need many streams at
// once.
type replyStreams struct {
	mu          sync.Mutex // guards the fields below
	inboxPrefix string     // subject prefix of all replies; empty until the first stream
	// lastID is the ID of the most recently opened stream.
	lastID   uint64
	handlers map[string]func(reply []byte, err error) // keyed by stream ID, which ends the reply subject
}

// RequestStream publishes m as a request, and passes each reply to handle until stop is called. Replies are
// handled one at a time and in order, on a goroutine that all streams share. If the subject has no
// subscriber, handle is called once with ErrNoResponders. A reply that is being delivered may still reach
// handle after stop.
func (b *Bus) RequestStream(
	subject string, m proto.Message, handle func(reply []byte, err error),
) (stop func(), err error) {
	data, err := encode(m)
	if err != nil {
		return nil, fmt.Errorf("requesting on %s: %w", subject, err)
	}
	if !b.Connected() {
		return nil, fmt.Errorf("requesting on %s: %w", subject, ErrDisconnected)
	}
	inbox, stop, err := b.openReplyStream(handle)
	if err != nil {
		return nil, err
	}
	if err := b.conn.PublishRequest(subject, inbox, data); err != nil {
		stop()
		return nil, fmt.Errorf("requesting on %s: %w", subject, translateError(err))
	}
	return stop, nil
}

// openReplyStream registers handle, and returns the subject to which its replies must be sent.
func (b *Bus) openReplyStream(handle func(reply []byte, err error)) (inbox string, stop func(), err error) {
	streams := &b.replyStreams
	streams.mu.Lock()
	defer streams.mu.Unlock()
	if streams.inboxPrefix == "" {
		prefix := b.conn.NewInbox()
		if _, err := b.subscribe(prefix+".*", "" /* no queue group */, b.dispatchReply); err != nil {
			return "", nil, err
		}
		streams.inboxPrefix = prefix
		streams.handlers = map[string]func([]byte, error){}
	}
	streams.lastID++
	streamID := strconv.FormatUint(streams.lastID, 36)
	streams.handlers[streamID] = handle
	return streams.inboxPrefix + "." + streamID, func() {
		streams.mu.Lock()
		defer streams.mu.Unlock()
		delete(streams.handlers, streamID)
	}, nil
}

// dispatchReply passes a reply to the handler of its stream.
func (b *Bus) dispatchReply(m *nats.Msg) {
	b.replyStreams.mu.Lock()
	handle := b.replyStreams.handlers[m.Subject[strings.LastIndexByte(m.Subject, '.')+1:]]
	b.replyStreams.mu.Unlock()
	switch {
	case handle == nil: // the stream was stopped
	case len(m.Data) == 0 && m.Header.Get("Status") == "503": // the server's "no responders" status
		handle(nil, ErrNoResponders)
	default:
		handle(m.Data, nil)
	}
}
