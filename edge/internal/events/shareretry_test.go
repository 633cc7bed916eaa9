package events

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const retryDelay = 5 * time.Second

// newRetryingCluster returns two edges whose subscriber gets one retry.
func newRetryingCluster(t *testing.T) *testCluster {
	c := newTestCluster(t, 2, 40)
	spec := subscriberSpec(function.RetryConfiguration{
		HttpTimeout:       5,
		TimeoutRetries:    []int{int(retryDelay.Seconds())},
		HttpStatusRetries: []int{503},
	}, publicEvent("e"))
	for _, edge := range c.edges {
		f, _ := edge.functions.Get("f")
		record := proto.CloneOf(f.Record())
		record.Version.Seq++
		edge.functions.Apply(record, &spec)
	}
	return c
}

func (c *testCluster) totalCalls() (total int32) {
	for i := range c.callsPerReplica {
		total += c.callsPerReplica[i].Load()
	}
	return total
}

func TestOriginRetriesTheCallsOfItsHelpers(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newRetryingCluster(t)
		report := c.edges[0].startPublishing("e", false)
		time.Sleep(time.Second)
		c.edges[1].publisher.CloseWithin(0) // it has nothing left to do
		for i, r := range <-report {
			wantTries := uint32(1)
			if i%7 == 3 {
				wantTries = 2
			}
			calls := c.callsPerReplica[i].Load()
			wasDelayed := durationFromMs(r.GetDurationMs()) >= retryDelay
			if r.GetStatus() != 200 || r.GetTries() != wantTries || calls != int32(wantTries) || wasDelayed != (calls == 2) {
				t.Errorf("result %d = %v after %d calls, want 200 after %d", i, r, calls, wantTries)
			}
		}
	})
}

func TestAbandonedHelperDoesNotRepeatTheEventLater(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		testDone := make(chan struct{})
		defer close(testDone)
		c := newRetryingCluster(t)
		for i := range 20 { // only the helper's share fails, so that the event ends before its retries would be due
			c.callsPerReplica[i].Store(1)
		}
		c.beforeReply = func(n int) {
			if n == 1 { // after the acknowledgement
				<-testDone
			}
		}
		report := c.edges[0].startPublishing("e", false)
		<-report
		want := c.totalCalls()
		time.Sleep(time.Minute)
		if got := c.totalCalls(); got != want {
			t.Errorf("%d calls a minute after the publisher's response, want still %d", got, want)
		}
	})
}

func TestResultOfHelperDecidesOnRetry(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		result *wire.EventResult
		want   bool
	}{
		{&wire.EventResult{Tries: 1, DurationMs: 9000, Retryable: new(true)}, true},
		{&wire.EventResult{Tries: 1, Retryable: new(false)}, false},
		{&wire.EventResult{Skipped: true}, false},
	} {
		d := newDelivery(nil, nil, "f", "fn-f-0", retryPolicy{
			attemptTimeout:    5 * time.Second,
			delays:            []time.Duration{time.Second},
			retryableStatuses: []uint32{503},
		}, nil, nil)
		d.adoptResult(c.result)
		if got := d.needsRetry(); got != c.want {
			t.Errorf("needsRetry() after %v = %v, want %v", c.result, got, c.want)
		}
	}
}
