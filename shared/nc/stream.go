package nc

import (
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"
)

// replyStreams routes the replies to the RequestStream calls of one connection. They share one subscription,
// because the server limits subscriptions per client, and a large event needs one stream for each helping
// edge.
type replyStreams struct {
	mu       sync.Mutex // guards the fields below
	inbox    string     // subject prefix of all replies; empty until the first stream
	lastID   uint64
	handlers map[string]func(reply []byte, err error) // keyed by the last token of the reply subject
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
	t := &b.streams
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inbox == "" {
		prefix := b.conn.NewInbox()
		if _, err := b.subscribe(prefix+".*", "", b.dispatchReply); err != nil {
			return "", nil, err
		}
		t.inbox, t.handlers = prefix, map[string]func([]byte, error){}
	}
	t.lastID++
	name := strconv.FormatUint(t.lastID, 36)
	t.handlers[name] = handle
	return t.inbox + "." + name, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.handlers, name)
	}, nil
}

// dispatchReply passes a reply to the handler of its stream.
func (b *Bus) dispatchReply(m *nats.Msg) {
	b.streams.mu.Lock()
	handle := b.streams.handlers[m.Subject[strings.LastIndexByte(m.Subject, '.')+1:]]
	b.streams.mu.Unlock()
	switch {
	case handle == nil: // the stream was stopped
	case len(m.Data) == 0 && m.Header.Get("Status") == "503": // the server's "no responders" status
		handle(nil, ErrNoResponders)
	default:
		handle(m.Data, nil)
	}
}
