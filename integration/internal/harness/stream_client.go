package harness

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// StreamTimeout bounds the waits in stream tests, none of which checks timing.
const StreamTimeout = 2 * time.Minute

// StreamClient publishes to one stream and reads its state, through the first edge. Its JSON types are declared
// here, apart from those of the programs, so that a renamed field fails the tests.
type StreamClient struct {
	T       *testing.T
	Cluster *cluster.Cluster
	Stream  string
}

// StreamMetadata is the response of /data/streams/{stream}/metadata.
type StreamMetadata struct {
	RetainedMessageCount, RetainedBytes, MaxLength uint64
	EarliestMessageID                              string `json:"EarliestMessageId"`
	LatestMessageID                                string `json:"LatestMessageId"`
}

// Subscription is the response of /data/streams/{stream}/functions/{function}.
type Subscription struct {
	Active     bool
	Generation string // of the stream
	// StartSequence is the sequence number of the last message before the subscription began.
	StartSequence, AcknowledgedThrough                uint64
	Lag, PendingCount, FailedCount, RetentionGapCount uint64
}

// MessageSequence returns the sequence number in a message ID, or 0 if the ID does not have the documented form.
func MessageSequence(messageID string) uint64 {
	_, digits, _ := strings.Cut(messageID, "_")
	sequence, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || len(digits) != 20 {
		return 0
	}
	return sequence
}

// Path returns the path of one of the stream's routes, such as "/metadata".
func (s StreamClient) Path(route string) string { return "/data/streams/" + s.Stream + route }

// Publish publishes a message and returns its ID. It repeats a request that certainly had no effect.
func (s StreamClient) Publish(body []byte) (messageID string) {
	s.T.Helper()
	return s.PublishWithHeader(nil, body)
}

// PublishWithHeader is like Publish with request headers.
func (s StreamClient) PublishWithHeader(header http.Header, body []byte) (messageID string) {
	s.T.Helper()
	s.Cluster.Eventually(StreamTimeout, s.Stream+" accepts a message", func() error {
		status, respBody, err := s.Cluster.Do(0, http.MethodPost, "/publish-stream/"+s.Stream, header, body)
		messageID = parsePublished(status, respBody)
		if messageID == "" && !hadNoEffect(status, respBody) {
			s.T.Fatalf("publishing to %s: %d %.300s %v", s.Stream, status, respBody, err)
		}
		return CheckStatus(status, http.StatusAccepted, respBody, err)
	})
	return messageID
}

// PublishMany publishes count messages of size bytes, one after the other.
func (s StreamClient) PublishMany(count, size int) {
	s.T.Helper()
	body := []byte(RandomContent(size))
	for range count {
		s.Publish(body)
	}
}

// parsePublished returns the message ID in the response to a publisher, or "" if the message was not accepted.
func parsePublished(status int, body []byte) (messageID string) {
	var published struct {
		MessageID string `json:"MessageId"`
	}
	if status != http.StatusAccepted || json.Unmarshal(body, &published) != nil {
		return ""
	}
	return published.MessageID
}

// hadNoEffect reports whether a response asks to try again later and promises that nothing was stored.
func hadNoEffect(status int, body []byte) bool {
	var problem Problem
	isTemporary := status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable
	return isTemporary && json.Unmarshal(body, &problem) == nil && problem.Outcome != "unknown"
}

func (s StreamClient) getJSON(route string, out any) error {
	status, body, err := s.Cluster.Get(0, s.Path(route))
	err = CheckStatus(status, http.StatusOK, body, err)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, out)
}

// Read decodes the JSON of one of the stream's routes into out. It retries until the route returns 200.
func (s StreamClient) Read(route string, out any) {
	s.T.Helper()
	s.Cluster.Eventually(StreamTimeout, "GET "+s.Path(route), func() error { return s.getJSON(route, out) })
}

// Metadata returns the stream's current state.
func (s StreamClient) Metadata() (metadata StreamMetadata) {
	s.T.Helper()
	s.Read("/metadata", &metadata)
	return metadata
}

// Latest returns the sequence number of the newest message, or 0 if the stream retains none.
func (s StreamClient) Latest() uint64 {
	s.T.Helper()
	return MessageSequence(s.Metadata().LatestMessageID)
}

// WaitForStatus repeats a request to one of the stream's routes until it returns wantStatus, and returns the body.
func (s StreamClient) WaitForStatus(method, route string, wantStatus int) (body []byte) {
	s.T.Helper()
	s.Cluster.Eventually(StreamTimeout, method+" "+s.Path(route), func() error {
		status, respBody, err := s.Cluster.Do(0, method, s.Path(route), nil, nil)
		body = respBody
		return CheckStatus(status, wantStatus, respBody, err)
	})
	return body
}

// WaitFor waits until the function has a subscription that satisfies cond, and returns it.
func (s StreamClient) WaitFor(function, description string, cond func(Subscription) bool) (got Subscription) {
	s.T.Helper()
	s.Cluster.Eventually(StreamTimeout, fmt.Sprintf("%s %s (%s)", function, description, s.Stream), func() error {
		got = Subscription{}
		err := s.getJSON("/functions/"+function, &got)
		if err == nil && !cond(got) {
			err = fmt.Errorf("%+v", got)
		}
		return err
	})
	return got
}

// Subscription waits until the function has a subscription, and returns it.
func (s StreamClient) Subscription(function string) Subscription {
	s.T.Helper()
	return s.WaitFor(function, "is subscribed", func(Subscription) bool { return true })
}

// WaitForSubscribers waits until each function has an active subscription.
func (s StreamClient) WaitForSubscribers(functions ...string) {
	s.T.Helper()
	for _, function := range functions {
		s.WaitFor(function, "is an active subscriber", func(got Subscription) bool { return got.Active })
	}
}

// WaitForAcknowledged waits until the function has acknowledged every message up to sequence. The timeout starts
// again whenever it makes progress.
func (s StreamClient) WaitForAcknowledged(function string, sequence uint64) (got Subscription) {
	s.T.Helper()
	for got = s.Subscription(function); got.AcknowledgedThrough < sequence; {
		Sleep(100 * time.Millisecond) // frequent reads would slow a long delivery
		previous := got.AcknowledgedThrough
		got = s.WaitFor(function, fmt.Sprint("advances towards message ", sequence), func(got Subscription) bool {
			return got.AcknowledgedThrough > previous
		})
	}
	return got
}
