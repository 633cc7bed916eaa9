package faults

import (
	"fmt"
	"hash/crc32"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestStreamRetention lets messages leave their streams, by length and by age, before the subscribers have them. The
// largest retention must apply, lost messages must be counted, and a dead letter must keep its body.
func TestStreamRetention(t *testing.T) {
	harness.LimitedParallel(t)
	const maxAge, maxLength = 2 * time.Second, 50
	short, long, late := harness.NewDownSubscriber(), harness.NewDownSubscriber(), harness.NewDownSubscriber()
	var isFixed atomic.Bool
	failing := harness.Subscriber{Respond: func(d harness.Delivery) int {
		if d.Sequence == 1 && !isFixed.Load() {
			return http.StatusBadRequest
		}
		return http.StatusOK
	}}
	c := cluster.Start(t, cluster.Options{Functions: harness.NewRecords(t).FunctionsYAML(
		short.Function(t, "short", "SubscribeStream", "by-length", "StreamMaxLength", "10"),
		long.Function(t, "long", "SubscribeStream", "by-length", "StreamMaxLength", fmt.Sprint(maxLength)),
		late.Function(t, "late", "SubscribeStream", "by-age", "StreamMaxAge", maxAge.String()),
		failing.Function(t, "failing", "SubscribeStream", "failures", "StreamMaxLength", "5"),
	)})

	t.Run("the larger length applies", func(t *testing.T) {
		const count = 200
		s := harness.StreamClient{T: t, Cluster: c.With(t), Stream: "by-length"}
		s.WaitForSubscribers("short", "long")
		firstID := s.Publish(nil)
		s.PublishMany(count-1, 10)
		for name, subscriber := range map[string]*harness.Subscriber{"short": short, "long": long} {
			s.WaitFor(name, "has lost the oldest messages", func(got harness.Subscription) bool {
				return got.RetentionGapCount == count-maxLength && got.Lag == maxLength
			})
			subscriber.Down.Store(false)
			s.WaitForAcknowledged(name, count)
			subscriber.Deliveries().ExpectRangeOnce(t, name, count-maxLength+1, count)
		}
		got, gone := s.Metadata(), s.WaitForStatus(http.MethodGet, "/messages/"+firstID, http.StatusGone)
		if got.RetainedMessageCount != maxLength || harness.MessageSequence(got.EarliestMessageID) != count-maxLength+1 ||
			!strings.Contains(string(gone), got.EarliestMessageID) || !strings.Contains(string(gone), "restored") {
			t.Errorf("the stream has %+v, and its first message is %s", got, gone)
		}
	})

	t.Run("age", func(t *testing.T) {
		const count = 20
		s := harness.StreamClient{T: t, Cluster: c.With(t), Stream: "by-age"}
		s.WaitForSubscribers("late")
		s.PublishMany(count-1, 10)
		publishedAt := time.Now()
		s.Publish(nil)
		s.WaitFor("late", "has lost all messages", func(got harness.Subscription) bool {
			return got.RetentionGapCount == count && got.Lag == 0 && got.AcknowledgedThrough == count
		})
		age, got := time.Since(publishedAt), s.Metadata()
		if age < maxAge-time.Millisecond || got.RetainedMessageCount > 0 {
			t.Errorf("%v after the last message, the stream has %+v", age, got)
		}
		late.Down.Store(false)
		s.StartLoad(1, 1, publishPause)
		s.Cluster.Eventually(harness.StreamTimeout, "a new message arrives", func() error {
			if len(late.Deliveries()) == 0 {
				return harness.ErrConditionNotMet
			}
			return nil
		})
		if slices.ContainsFunc(late.Deliveries(), func(d harness.Delivery) bool { return d.Sequence <= count }) {
			t.Errorf("an expired message was delivered: %+v", late.Deliveries())
		}
	})

	t.Run("a dead letter outlives its message", func(t *testing.T) {
		s := harness.StreamClient{T: t, Cluster: c.With(t), Stream: "failures"}
		s.WaitForSubscribers("failing")
		body := []byte(harness.RandomContent(3 << 20))
		firstID := s.Publish(body)
		s.Publish(nil)
		s.WaitFor("failing", "is held at its dead letter", func(got harness.Subscription) bool {
			return got.FailedCount == 1 && got.Lag == 1 && got.AcknowledgedThrough == 0
		})
		s.PublishMany(4, 10)
		s.WaitForStatus(http.MethodGet, "/messages/"+firstID, http.StatusGone)
		s.WaitForAcknowledged("failing", 6)

		// The body must also survive a restart of every node.
		for _, node := range c.Queues() {
			harness.RestartQueueNode(s.Cluster, node)
		}
		failing.TakeDeliveries()
		isFixed.Store(true)
		s.Cluster.Eventually(harness.StreamTimeout, "the dead letter is delivered again", func() error {
			status, respBody, err := c.Do(0, http.MethodPost, "/dead-letters/failing/redrive", nil, nil)
			if len(failing.Deliveries()) == 0 {
				return fmt.Errorf("redrive: %d %s %w", status, respBody, err)
			}
			return nil
		})
		if got := failing.Deliveries()[0]; got.Sequence != 1 || got.Checksum != crc32.ChecksumIEEE(body) {
			t.Errorf("the dead letter arrived as %+v", got)
		}
	})
	c.WaitForAgreement(harness.StreamTimeout)
}

// TestStreamCapacity publishes far more than QUEUE_STREAM_BYTES to one stream. Processed messages go first, then
// those without subscribers, and a publisher that outruns its subscriber gets 429. A small stream
// and async calls are unaffected.
func TestStreamCapacity(t *testing.T) {
	harness.LimitedParallel(t)
	const capacity, messageSize, smallCount, callsPerFunction = 16 << 20, 200_000, 150, 100
	team, flooder := harness.NewDownSubscriber(), &harness.Subscriber{}
	c := cluster.Start(t, cluster.Options{
		Env: []string{fmt.Sprint("QUEUE_STREAM_BYTES=", capacity), fmt.Sprint("QUEUE_MAX_UNFINISHED=", 2*callsPerFunction)},
		Functions: harness.NewRecords(t).FunctionsYAML(
			team.Function(t, "team", "SubscribeStream", "small"), flooder.Function(t, "flooder", "SubscribeStream", "large")),
	})
	small := harness.StreamClient{T: t, Cluster: c, Stream: "small"}
	large := harness.StreamClient{T: t, Cluster: c, Stream: "large"}
	unsubscribed := harness.StreamClient{T: t, Cluster: c, Stream: "unsubscribed"}
	small.WaitForSubscribers("team")
	large.WaitForSubscribers("flooder")
	small.PublishMany(smallCount, 1000)
	unsubscribed.PublishMany(10, messageSize)

	for published := uint64(1); published <= 3*capacity/2/messageSize; published++ {
		large.PublishMany(1, messageSize)
		if published%20 == 0 {
			large.WaitForAcknowledged("flooder", published)
		}
		retained := large.Metadata().RetainedMessageCount
		if retained*messageSize > capacity {
			t.Fatalf("the stream retains %d messages of %d bytes", retained, messageSize)
		}
		if retained < published && (retained*messageSize < capacity/2 || unsubscribed.Metadata().RetainedMessageCount < 10) {
			t.Fatalf("a subscribed stream has only %d of %d messages, and one without subscribers has %+v",
				retained, published, unsubscribed.Metadata())
		}
	}
	large.WaitForAcknowledged("flooder", large.Latest())
	flooder.Down.Store(true)
	c.Eventually(harness.StreamTimeout, "the publisher is asked to slow down", func() error {
		status, header, body, err := c.Send(0, http.MethodPost, "/publish-stream/large", nil, make([]byte, messageSize))
		if status == http.StatusTooManyRequests && header.Get("Retry-After") == "" {
			t.Errorf("429 without Retry-After: %s", body)
		}
		return harness.CheckStatus(status, http.StatusTooManyRequests, body, err)
	})

	// Both functions have a backlog, and the streams are full. Each still has its whole quota of async calls.
	for _, function := range []string{"team", "flooder"} {
		for i := range callsPerFunction {
			status, body, err := c.Do(0, http.MethodPost, "/async-function/"+function+"/", nil, make([]byte, 10_000))
			if status != http.StatusAccepted {
				t.Fatalf("async call %d of %s: %d %s %v", i+1, function, status, body, err)
			}
		}
	}
	// Neither does a full quota of async calls stop a stream.
	small.Publish(nil)
	team.Down.Store(false)
	flooder.Down.Store(false)
	small.WaitForAcknowledged("team", smallCount+1)
	team.Deliveries().Processed("small").ExpectRangeOnce(t, "team", 1, smallCount+1)
	last := large.Latest()
	lost := large.WaitForAcknowledged("flooder", last).RetentionGapCount
	if got := uint64(len(flooder.Deliveries().Processed("large").CountBySequence())); got != last || lost > 0 {
		t.Errorf("of %d messages, %d were delivered and %d are counted as lost", last, got, lost)
	}
	for function, subscriber := range map[string]*harness.Subscriber{"team": team, "flooder": flooder} {
		harness.WaitForEmptyQueue(c, function, harness.StreamTimeout)
		if got := len(subscriber.Deliveries().Processed("")); got != callsPerFunction {
			t.Errorf("%s got %d of %d async calls", function, got, callsPerFunction)
		}
	}
	c.WaitForAgreement(harness.StreamTimeout)
}

// A publisher's key outlasts the replicas of its subscriber, and the subscriber is named when it blocks publishers.
func TestStreamWithPausedSubscriber(t *testing.T) {
	harness.LimitedParallel(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env:    []string{"QUEUE_STREAM_BYTES=2000000"},
		Functions: harness.NewRecords(t).FunctionsYAML(
			harness.Function{Name: "mail", Annotations: map[string]string{"SubscribeStream": "orders"}}),
	})
	s := harness.StreamClient{T: t, Cluster: c, Stream: "orders"}
	s.WaitForSubscribers("mail")
	cli := harness.NewCLI(t, c)
	for _, command := range []string{"pause mail", "resume mail", "pause mail"} {
		cli.Run(command, 0, "")
		if command == "resume mail" {
			s.WaitForAcknowledged("mail", 1)
		}
		status, body, err := c.Do(0, http.MethodPost, "/publish-stream/orders", http.Header{"Idempotency-Key": {"q"}}, nil)
		harness.Must(t, harness.CheckStatus(status, http.StatusAccepted, body, err))
		if s.Latest() != 1 {
			t.Fatalf("after %q, a repetition was stored: %s", command, body)
		}
	}

	c.Eventually(harness.StreamTimeout, "the publisher gets 429", func() error {
		status, body, err := c.Do(0, http.MethodPost, "/publish-stream/orders", nil, make([]byte, 400_000))
		return harness.CheckStatus(status, http.StatusTooManyRequests, body, err)
	})
	waitForProblem := func(want bool) {
		c.Eventually(harness.StreamTimeout, fmt.Sprintf("problem reported: %t", want), func() error {
			_, metrics, err := c.Get(0, "/metrics")
			if strings.Contains(string(metrics), `{function="mail",kind="stream-full"} 1`) != want {
				return harness.ErrConditionNotMet
			}
			return err
		})
	}
	waitForProblem(true)
	cli.Run("doctor", 1, "get 429, because mail lags")
	cli.Run("explain mail", 0, "get 429, because mail lags")
	cli.Run("calls mail --cancel", 0, "")
	waitForProblem(false)
}
