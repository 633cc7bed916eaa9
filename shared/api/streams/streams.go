// Package streams defines the HTTP contract of streams, which are durable events: the limits, the message IDs, the
// JSON bodies and the errors that the edge, the queue and the CLI share. The field names are those of SlimFaas for
// .NET, except where they are marked as extensions.
package streams

import "time"

// MaxBodyBytes is the size of the largest message body.
const MaxBodyBytes = 14 << 20

// WindowSize is how many messages of a subscription may be unfinished. The queue's replicated state depends on it.
const WindowSize = 1000

// MaxBlockedMessages is how many more may wait for their ordering keys. The replicated state depends on it too.
const MaxBlockedMessages = 10_000

// The default and the largest number of items on a page.
const (
	DefaultPageSize = 100
	MaxPageSize     = 500
)

// Published is the response to a publisher.
type Published struct {
	Stream    string `json:"Stream"`
	MessageID string `json:"MessageId"`
}

// Snapshot says when a response was read from the queue's state.
type Snapshot struct {
	CapturedAt time.Time `json:"CapturedAt"`
	// Revision increases with every change of the queue's state, not only with changes of this stream.
	Revision uint64 `json:"Revision"`
}

// Page is one page of a list. NextCursor is nil on the last page, and otherwise the "after" parameter for the next.
type Page[T any] struct {
	Items      []T     `json:"Items"`
	NextCursor *string `json:"NextCursor"`
	Snapshot
}

// Stream describes a stream. The times and message IDs are nil while it retains no message.
type Stream struct {
	Name                 string     `json:"Name"`
	Visibility           string     `json:"Visibility"` // Public or Private
	RetainedMessageCount uint64     `json:"RetainedMessageCount"`
	VisibleFunctionCount int        `json:"VisibleFunctionCount"` // the subscriptions that the caller may see
	OldestAppendedAt     *time.Time `json:"OldestAppendedAt"`
	NewestAppendedAt     *time.Time `json:"NewestAppendedAt"`
	MaxAgeSeconds        int64      `json:"MaxAgeSeconds"`
	MaxLength            uint64     `json:"MaxLength"`
	EarliestMessageID    *string    `json:"EarliestMessageId"`
	LatestMessageID      *string    `json:"LatestMessageId"`
	// Generation is the first part of the newest message's ID. It changes when the stream is created again, and with
	// the first message after a restore.
	Generation   string `json:"Generation"`
	Availability string `json:"Availability"` // always Available
	// Namespace (extension) owns a private stream. It is empty for SlimFaas's own namespace and for a public stream.
	Namespace string `json:"Namespace"`
	// RetainedBytes (extension) is what the stream's messages count against QUEUE_STREAM_BYTES.
	RetainedBytes uint64 `json:"RetainedBytes"`
	// Functions and Refused (extensions) are set only if the request had details=true.
	Functions []Subscription `json:"Functions,omitempty"`
	Refused   []Refusal      `json:"Refused,omitempty"`
	// Unread (extension) is true if the stream receives messages, but has neither a subscriber nor a reader.
	// SimilarName is then a stream that the publisher may have meant, if any. Both need details=true.
	Unread      bool   `json:"Unread,omitempty"`
	SimilarName string `json:"SimilarName,omitempty"`
	Snapshot
}

// Refusal is a function that asks for a stream but is not subscribed to it.
type Refusal struct {
	Function string `json:"Function"`
	Reason   string `json:"Reason"`
}

// Message describes a message, without its body.
type Message struct {
	ID          string    `json:"Id"`
	AppendedAt  time.Time `json:"AppendedAt"`
	ContentType *string   `json:"ContentType"`
	PayloadSize uint64    `json:"PayloadSize"` // of the body, in bytes
	// Preview (extension) is set only if the request had peek=true. It is up to 1 KiB of the body, or empty if that
	// is not text.
	Preview *string `json:"Preview,omitempty"`
	Snapshot
}

// Subscription describes a function's position in a stream.
type Subscription struct {
	Stream   string `json:"Stream"`
	Function string `json:"Function"`
	Active   bool   `json:"Active"`
	// DeliveryMode is Single, BroadcastAny or BroadcastAll.
	DeliveryMode string `json:"DeliveryMode"`
	// Generation differs from that of the function's earlier subscriptions to the stream.
	Generation string `json:"Generation"`
	// StartSequence is the number of the last message before the subscription began.
	StartSequence uint64 `json:"StartSequence"`
	// AcknowledgedThrough is the number up to which every message is done, and LastAcknowledged the number of the
	// message that succeeded most recently.
	AcknowledgedThrough uint64 `json:"AcknowledgedThrough"`
	LastAcknowledged    uint64 `json:"LastAcknowledged"`
	// RetentionGapCount counts the messages that left the stream before the function had them.
	RetentionGapCount uint64 `json:"RetentionGapCount"`
	// Lag counts the retained messages that are not acknowledged. PendingCount is the part of it that has had an
	// attempt, and the next three counts are parts of PendingCount. RunnableCount is Lag without FailedCount.
	Lag                     uint64 `json:"Lag"`
	PendingCount            uint64 `json:"PendingCount"`
	WaitingForCallbackCount uint64 `json:"WaitingForCallbackCount"`
	RetryScheduledCount     uint64 `json:"RetryScheduledCount"`
	FailedCount             uint64 `json:"FailedCount"`
	RunnableCount           uint64 `json:"RunnableCount"`
	// LastStatus is the HTTP status of the function's latest response, or nil.
	LastStatus *uint32 `json:"LastStatus"`
	// These extensions are the parts of RetentionGapCount that SlimFaas/StreamMaxAge, SlimFaas/StreamMaxLength and a
	// lack of space have caused. The last counts dead letters. Stored counts may include losses without a cause.
	ExpiredByAgeCount    uint64 `json:"ExpiredByAgeCount"`
	ExpiredByLengthCount uint64 `json:"ExpiredByLengthCount"`
	EvictedCount         uint64 `json:"EvictedCount"`
	// BlockedCount (extension) is the part of Lag that cannot start, because too many messages are unfinished.
	BlockedCount uint64 `json:"BlockedCount"`
	// DroppedCount (extension) is set in the response to a replay. It counts the unprocessed messages before its start.
	DroppedCount *uint64 `json:"DroppedCount,omitempty"`
	Snapshot
}

// NeverExpiredMs is the ExpiredAgoMs of a wire.StreamProblem whose function has lost nothing, but whose backlog has
// reached Limit, so that publishers get 429.
const NeverExpiredMs = 1 << 42
