package stream

import (
	"runtime"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (n *node) subscribe(name, function string, maxLength uint64) {
	n.apply(n.subscribeCommand(name, function, &wire.StreamSubscribe{MaxAgeMs: 3_600_000, MaxLength: maxLength}))
}

func TestVersion1EvictionOrderAndBackpressure(t *testing.T) {
	n := newNode(t)
	n.maxBytes = 10_000
	n.subscribe("large", "f", 100)
	n.subscribe("small", "g", 100)
	publishAndExpect := func(name string, times int, unsubscribed, large, small uint64) {
		t.Helper()
		for range times {
			n.publish(name)
		}
		var got [3]uint64
		for i, name := range []string{"unsubscribed", "large", "small"} {
			got[i] = n.state().Stream(name).Info().Count
		}
		if want := [3]uint64{unsubscribed, large, small}; got != want {
			t.Fatalf("after publishing to %s, the streams have %v messages, want %v", name, got, want)
		}
	}
	publishAndExpect("unsubscribed", 2, 2, 0, 0)
	publishAndExpect("small", 1, 2, 0, 1)
	publishAndExpect("large", 9, 0, 9, 1)
	if result := n.publish("large"); result.Detail != DetailSubscribersBehind {
		t.Errorf("a publisher that outruns its subscriber got %+v, want the detail %q", result, DetailSubscribersBehind)
	}
	publishAndExpect("small", 1, 0, 8, 2)
	n.nowMs += backpressureMs
	publishAndExpect("large", 3, 0, 8, 2)
	sub, _ := n.state().Stream("large").Subscription("f")
	if sub.RetentionGapCount != 4 {
		t.Errorf("RetentionGapCount = %d, want 4", sub.RetentionGapCount)
	}
	if sub.LastGapUnixMs != n.nowMs {
		t.Errorf("LastGapUnixMs = %d, want %d", sub.LastGapUnixMs, n.nowMs)
	}
}

func TestPrivateStreamRefusesOthers(t *testing.T) {
	n := newNode(t)
	n.apply(n.subscribeCommand("s", "f", &wire.StreamSubscribe{Private: true, Namespace: "team"}))
	for caller, want := range map[Access]fsm.Code{
		{}: fsm.NotFound, {Namespace: "team"}: fsm.NotFound, {Internal: true}: fsm.NotFound,
		{Internal: true, Namespace: "team"}: fsm.OK,
	} {
		request := n.newAppend()
		request.Internal = caller.Internal
		request.Namespace = caller.Namespace
		if got := n.apply(n.appendCommand("s", request, 1))[0]; got.Code != want {
			t.Errorf("the publisher %+v got %+v, want code %v", caller, got, want)
		}
	}
	for _, settings := range []*wire.StreamSubscribe{{Namespace: "team"}, {Private: true}} {
		if got := n.apply(n.subscribeCommand("s", "g", settings))[0]; got.Code != fsm.Conflict {
			t.Errorf("the subscriber %v got %+v, want code Conflict", settings, got)
		}
	}
	info := n.state().Stream("s").Info()
	if !info.Private {
		t.Error("the stream is public, want it to stay private")
	}
	if info.Subscriptions != 1 {
		t.Errorf("the stream has %d subscriptions, want 1", info.Subscriptions)
	}
	if info.Count != 1 {
		t.Errorf("the stream has %d messages, want 1", info.Count)
	}
}

func TestAttemptOutlivesItsMessageButIsNotRetried(t *testing.T) {
	n := newNode(t)
	n.subscribe("s", "f", 1)
	n.publish("s")
	finish := n.startAttempt(n.calls()[0].ID, raftcmd.OutcomeRetry)
	n.publish("s")
	n = n.restart()
	deletion := n.encode(&wire.StreamCommand{Stream: "s", Command: &wire.StreamCommand_Delete{Delete: true}}, nil)
	if c, _ := n.machine.Call(finish.ID); c.State != fsm.Running {
		t.Fatalf("call whose message has left the stream = %+v, want it still running", c)
	}
	if got := n.apply(deletion)[0]; got.Code != fsm.Conflict {
		t.Fatalf("result of deleting the stream during the attempt = %+v, want code Conflict", got)
	}
	n.apply(finish)
	if c, exists := n.machine.Call(finish.ID); exists {
		t.Errorf("call after the attempt = %+v, want it removed", c)
	}
	if got := n.state().UsedBytes(); got != 1000 {
		t.Errorf("UsedBytes() after the attempt = %d, want 1000", got)
	}
}

// A restore reuses the numbers of the messages that it has lost, so functions must be able to tell deliveries apart
// by their IDs.
func TestRestoreKeepsDeliveryIDsAndReusesNone(t *testing.T) {
	n := newNode(t)
	n.subscribe("s", "f", 10)
	n.publish("s")
	restored := n.restart()
	n.publish("s")
	restored.nowMs += 1000
	restored.publish("s")
	before, after := n.calls(), restored.calls()
	if before[0].ID != after[0].ID {
		t.Errorf("the delivery of a message in the backup changed its ID from %s to %s", before[0].ID, after[0].ID)
	}
	if before[1].ID == after[1].ID {
		t.Errorf("the delivery of a new message has the ID %s of a lost one", after[1].ID)
	}
}

func TestRetriesDoNotBlockTheWindowUpToALimit(t *testing.T) {
	n := newNode(t)
	n.subscribe("s", "f", 10_000)
	for range 2 * MaxUnfinishedDeliveries {
		n.publish("s")
	}
	for range 2 * MaxUnfinishedDeliveries / MaxQueuedDeliveries {
		for _, c := range n.calls() {
			if c.State == fsm.Queued {
				n.apply(n.startAttempt(c.ID, raftcmd.OutcomeRetry))
			}
		}
	}
	sub, _ := n.state().Stream("s").Subscription("f")
	if sub.RetryScheduled != streams.WindowSize {
		t.Errorf("RetryScheduled = %d, want %d", sub.RetryScheduled, streams.WindowSize)
	}
	if sub.Lag != 2*MaxUnfinishedDeliveries {
		t.Errorf("Lag = %d, want %d", sub.Lag, 2*MaxUnfinishedDeliveries)
	}
	if got, want := n.state().Overflows()["f"], (Overflow{Blocked: MaxUnfinishedDeliveries}); got != want {
		t.Errorf("overflow = %+v, want %+v", got, want)
	}
}

func TestBacklogTakesLittleMemory(t *testing.T) {
	testkit.SkipUnderRace(t) // CPU-heavy, and it has one goroutine
	testkit.SkipIfShort(t)
	const count, batchSize = 200_000, 1000
	heapBytes := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	n := newNode(t)
	n.store = nil
	n.subscribe("s", "f", count)
	before := heapBytes()
	for range count / batchSize {
		batch := make([]raftcmd.Command, batchSize)
		for i := range batch {
			batch[i] = n.appendCommand("s", n.newAppend(), 200)
		}
		n.apply(batch...)
	}
	perMessage := (heapBytes() - before) / count
	t.Logf("%d bytes per message", perMessage)
	if perMessage > 64 {
		t.Errorf("a message takes %d bytes, want at most 64", perMessage)
	}
	if got := n.state().Stream("s").Info().Count; got != count {
		t.Errorf("the stream has %d messages, want %d", got, count)
	}
}

// FuzzApply checks that no command makes the state machine panic, or leaves records that cannot be loaded.
func FuzzApply(f *testing.F) {
	seeds := newNode(f)
	f.Add(seeds.appendCommand("s", seeds.newAppend(), 3).(raftcmd.KindCommand).Body)
	f.Add(seeds.subscribeCommand("s", "g", &wire.StreamSubscribe{MaxAgeMs: 1, MaxLength: 1}).(raftcmd.KindCommand).Body)
	seeds.version = Version2
	seeds.sequenceFloor = 1000
	f.Add(seeds.appendCommand("s", seeds.newKeyedAppend("k", 50), 3).(raftcmd.KindCommand).Body)
	f.Add([]byte{0xff})
	f.Fuzz(func(t *testing.T, body []byte) {
		n := newNode(t)
		n.subscribe("s", "f", 2)
		n.publish("s")
		n.apply(raftcmd.KindCommand{Kind: kindNumber, Body: body[:min(len(body), 1<<16)]})
		if got, want := n.restart().machine.Hash(), n.machine.Hash(); got != want {
			t.Errorf("hash after a restart = %x, want %x", got, want)
		}
	})
}
