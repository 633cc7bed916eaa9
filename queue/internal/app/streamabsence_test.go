package app

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/streams"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const testAbsenceTimeout = 10 * time.Second

func allowSmallStreams(c *Config) {
	allowStreams(c)
	c.StreamBytes = 100_000
	c.OrphanDeadAfter = testAbsenceTimeout
}

// removeSubscriber deletes a function from the table of a single node.
func (c *cluster) removeSubscriber(name string) {
	c.functionTableVersion++
	c.waitForLeader().functionTable.Apply(&wire.FunctionRecord{
		Name:    name,
		Version: &wire.Version{Epoch: 1, Seq: c.functionTableVersion},
		Deleted: true,
	})
}

// publishUntilFull publishes up to limit messages of 1,000 bytes to a stream, and returns how many were accepted.
func (c *cluster) publishUntilFull(name string, limit int) (accepted int) {
	for ; accepted < limit; accepted++ {
		order := newOrder(c.t, strings.Repeat("x", 1000))
		order.Stream = name
		_, err := c.waitForLeader().streams.PreparePublish(c.t.Context(), order)
		if refusal, ok := errors.AsType[*streams.Error](err); ok && refusal.Reason == streams.Full {
			break
		}
		c.appendToStream(order)
	}
	return accepted
}

func (c *cluster) wantOrders(when string, wantSubscriptions int, wantLost uint64) {
	c.t.Helper()
	c.waitForLeader().node.View(func(m *fsm.Machine) {
		info := fsm.StateOf[*stream.State](m).Stream("orders").Info()
		if info.Subscriptions != wantSubscriptions || info.Expired != wantLost {
			c.t.Errorf("%s: %d subscriptions and %d lost messages, want %d and %d",
				when, info.Subscriptions, info.Expired, wantSubscriptions, wantLost)
		}
	})
}

func TestSubscriptionOfMissingFunctionLastsForTheStreamsAge(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowSmallStreams)
		c.putFunction("billing", subscribeToOrders(60, 1000))
		c.awaitSubscribers("billing")
		c.removeSubscriber("billing")
		time.Sleep(30 * time.Second)
		c.publishUntilFull("orders", 3)
		time.Sleep(29 * time.Second)
		c.wantOrders("after 59 s", 1, 0)
		time.Sleep(2 * time.Second)
		c.wantOrders("after 61 s", 0, 3)
	})
}

func TestMissingSubscriberStopsPublishersOnlyUntilItsTimeout(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowSmallStreams)
		c.putFunction("billing", subscribeToOrders(3600, 1000))
		c.awaitSubscribers("billing")
		c.removeSubscriber("billing")
		accepted := c.publishUntilFull("orders", 200)
		if accepted == 200 {
			t.Fatal("the stream accepted twice its capacity")
		}
		c.wantOrders("before the timeout", 1, 0)
		time.Sleep(2 * testAbsenceTimeout)
		c.wantOrders("while nobody publishes", 1, 0)
		if got := c.publishUntilFull("orders", 200); got != 200 {
			t.Errorf("after the timeout, %d of 200 messages were accepted", got)
		}
		c.wantOrders("afterwards", 0, uint64(accepted))
	})
}

func TestMissingSubscriberKeepsItsBacklogIfAnotherFillsTheStreams(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowSmallStreams)
		c.putFunction("billing", subscribeToOrders(3600, 1000))
		c.putFunction("archive", func(s *function.Specification) {
			s.SubscribeStreams = []function.StreamSubscription{{Name: "logs", MaxAgeSeconds: 3600, MaxLength: 1000}}
		})
		c.awaitSubscribers("billing")
		c.removeSubscriber("billing")
		c.publishUntilFull("orders", 2)
		time.Sleep(2 * testAbsenceTimeout)
		if c.publishUntilFull("logs", 200) == 200 {
			t.Fatal("the stream accepted twice its capacity")
		}
		c.wantOrders("while the streams are full", 1, 0)
	})
}

func TestStreamOfAPublisherGetsTheDefaultRetention(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowStreams)
		c.putFunction("other", nil)
		c.appendToStream(newOrder(t, "first"))
		c.awaitOrders("the retention is the default", func(info stream.Info, subs []stream.Subscription) bool {
			return info.MaxAge == 7*24*time.Hour && info.MaxLength == function.DefaultStreamMaxLength && len(subs) == 0
		})
		c.putFunction("billing", subscribeToOrders(86400, 100000))
		c.awaitSubscribers("billing")
		time.Sleep(5 * time.Second)
		if info := c.awaitSubscribers("billing"); info.MaxAge != 24*time.Hour || info.MaxLength != 100000 || info.Count != 1 {
			t.Errorf("stream = %+v, want its message and the subscriber's retention", info)
		}
	})
}
