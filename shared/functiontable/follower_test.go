package functiontable

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// fakeBus delivers messages synchronously, and drops them while it is disconnected.
type fakeBus struct {
	mu             sync.Mutex
	disconnected   bool
	handlers       map[string]func([]byte, string)
	reconnectHooks map[int]func()
	replies        []proto.Message
}

func newFakeBus() *fakeBus {
	return &fakeBus{handlers: map[string]func([]byte, string){}, reconnectHooks: map[int]func(){}}
}

func (b *fakeBus) Subscribe(subject string, handle func([]byte, string)) (func(), error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.handlers[subject] = handle
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.handlers, subject)
	}, nil
}

func (b *fakeBus) Respond(_ string, m proto.Message) error {
	b.replies = append(b.replies, m)
	return nil
}

func (b *fakeBus) Flush(context.Context) error {
	if b.disconnected {
		return errors.New("away")
	}
	return nil
}

func (b *fakeBus) OnReconnect(f func()) func() {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := len(b.reconnectHooks)
	b.reconnectHooks[n] = f
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.reconnectHooks, n)
	}
}

func (b *fakeBus) publish(subject string, m proto.Message) {
	b.mu.Lock()
	handle := b.handlers[subject]
	b.mu.Unlock()
	if data, err := proto.Marshal(m); err == nil && handle != nil && !b.disconnected {
		handle(data, "reply")
	}
}

func (b *fakeBus) reconnect() {
	b.disconnected = false
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range b.reconnectHooks {
		f()
	}
}

// followerFixture is a Follower with a fake bus, the leading scaler's table, and a replaceable table from
// which the Follower pulls.
type followerFixture struct {
	*testing.T
	bus           *fakeBus
	leaderTable   *Table // the leading scaler's table
	followerTable *Table
	follower      *Follower
	// epoch and seq are the version of the leader's most recent record.
	epoch uint64
	seq   uint64

	mu                sync.Mutex      // guards the fields below
	source            *Table          // the table that pulls read; nil makes them fail
	pullSinceVersions []*wire.Version // the since argument of each pull
}

func (f *followerFixture) setSource(source *Table) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.source = source
}

// takePulls returns and clears the recorded pulls.
func (f *followerFixture) takePulls() []*wire.Version {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer func() { f.pullSinceVersions = nil }()
	return f.pullSinceVersions
}

// withFollower runs f in a synctest bubble, with a follower that has finished its first pull.
func withFollower(t *testing.T, f func(b *followerFixture)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &followerFixture{T: t, bus: newFakeBus(), leaderTable: New(), followerTable: New(), epoch: 1}
		b.leaderTable.MarkSynced()
		b.source = b.leaderTable
		b.follower = &Follower{
			Table: b.followerTable,
			Bus:   b.bus,
			Name:  "edge-0",
			Pull:  b.pull,
			Log:   slog.New(slog.DiscardHandler),
		}
		ctx, stop := context.WithCancel(t.Context())
		runErr := make(chan error)
		go func() { runErr <- b.follower.Run(ctx) }()
		synctest.Wait()
		f(b)
		stop()
		if err := <-runErr; err != nil {
			t.Error(err)
		}
		if len(b.bus.handlers) != 0 || len(b.bus.reconnectHooks) != 0 {
			t.Error("the bus still calls a follower that has ended")
		}
	})
}

func (f *followerFixture) pull(_ context.Context, since *wire.Version) iter.Seq2[*wire.PullResponse, error] {
	return func(yield func(*wire.PullResponse, error) bool) {
		f.mu.Lock()
		f.pullSinceVersions = append(f.pullSinceVersions, since)
		source := f.source
		f.mu.Unlock()
		if source == nil {
			yield(nil, errors.New("broken"))
			return
		}
		pages, err := source.Pages(since)
		if err != nil {
			yield(nil, err)
			return
		}
		for p := range pages {
			if !yield(p, nil) {
				return
			}
		}
	}
}

// changeRecord gives the named function a new record in the leader's table, which is a deletion if deleted is
// set. It publishes the record unless lostOnBus is set.
func (f *followerFixture) changeRecord(name string, deleted, lostOnBus bool) {
	f.seq++
	r := newRecord(name, f.epoch, f.seq)
	r.Deleted = deleted
	f.leaderTable.Apply(r)
	if !lostOnBus {
		f.bus.publish(wire.SubjectRecord, &wire.RecordAnnouncement{Record: r})
	}
}

// advanceWithDigests advances the clock by the given number of seconds, and in each publishes a digest, the
// checksum of the leader's table.
func (f *followerFixture) advanceWithDigests(seconds int) {
	for range seconds {
		d := f.leaderTable.Digest()
		d.Leader = "scaler-0"
		f.bus.publish(wire.SubjectDigest, d)
		synctest.Sleep(wire.DigestInterval) // fake time
	}
}

// expectInSync checks that the follower's table equals the leader's.
func (f *followerFixture) expectInSync(description string) {
	f.Helper()
	if !proto.Equal(f.leaderTable.Digest(), f.followerTable.Digest()) {
		f.Errorf("%s: %v, the leader has %v", description, f.followerTable.Digest(), f.leaderTable.Digest())
	}
}

// expectPulls checks that there were n pulls since the recorded pulls were last cleared, and clears them.
func (f *followerFixture) expectPulls(n int, description string) {
	f.Helper()
	if pulls := f.takePulls(); len(pulls) != n {
		f.Errorf("%s: %d pulls (%v), want %d", description, len(pulls), pulls, n)
	}
}

func TestPublishedRecordsNeedNoPull(t *testing.T) {
	withFollower(t, func(b *followerFixture) {
		b.expectPulls(1, "at the start")
		if !b.followerTable.Synced() {
			t.Error("not synced after the first pull")
		}
		for range 30 {
			for _, name := range []string{"a", "b", "c"} {
				b.changeRecord(name, false, false)
			}
			b.advanceWithDigests(1)
		}
		b.expectInSync("after 30 s")
		b.expectPulls(0, "while nothing is lost")
	})
}

func TestALostRecordIsPulledAfterTheNextDigest(t *testing.T) {
	withFollower(t, func(b *followerFixture) {
		b.changeRecord("a", false, false)
		b.advanceWithDigests(3)
		b.takePulls()
		// The record "b" is lost on the bus.
		b.changeRecord("b", false, true)
		b.changeRecord("c", false, false) // its higher version must not hide that the record "b" is missing
		b.advanceWithDigests(1)
		b.expectInSync("one digest later")
		if pulls := b.takePulls(); len(pulls) != 1 || pulls[0].GetSeq() != 1 {
			t.Errorf("pulls since %v, want one since what was confirmed last", pulls)
		}
		// The deletion of "a" is lost on the bus.
		b.changeRecord("a", true, true)
		b.advanceWithDigests(1)
		b.expectInSync("after a lost deletion")
		b.expectPulls(1, "a lost deletion")
	})
}

func TestRecordArrivingJustAfterDigestNeedsNoPull(t *testing.T) {
	withFollower(t, func(b *followerFixture) {
		b.advanceWithDigests(1)
		b.takePulls()
		// The record is not published yet, so the digest overtakes it.
		b.changeRecord("a", false, true)
		d := b.leaderTable.Digest()
		d.Leader = "scaler-0"
		b.bus.publish(wire.SubjectDigest, d)
		time.Sleep(pullDelay / 2)
		b.bus.publish(wire.SubjectRecord, &wire.RecordAnnouncement{Record: newRecord("a", 1, 1)})
		b.advanceWithDigests(1)
		b.expectInSync("after both")
		b.expectPulls(0, "in the wrong order")
	})
}

func TestALargeRecordIsPulledAtOnce(t *testing.T) {
	withFollower(t, func(b *followerFixture) {
		// Only the record's version is announced, as for a record that is too large for the bus.
		b.changeRecord("a", false, true)
		b.bus.publish(wire.SubjectRecord, &wire.RecordAnnouncement{Name: "a", Version: &wire.Version{Epoch: 1, Seq: 1}})
		synctest.Wait()
		b.expectInSync("at once")
		b.takePulls()
		b.bus.publish(wire.SubjectRecord, &wire.RecordAnnouncement{Name: "a", Version: &wire.Version{Epoch: 1, Seq: 1}})
		synctest.Wait()
		b.expectPulls(0, "announced again")
	})
}

func TestReconnectTriggersPull(t *testing.T) {
	withFollower(t, func(b *followerFixture) {
		// The record is lost on the bus.
		b.changeRecord("a", false, true)
		b.bus.reconnect()
		synctest.Wait()
		b.expectInSync("at once")
	})
}

func TestWithoutTheBusTheTableIsPolled(t *testing.T) {
	withFollower(t, func(b *followerFixture) {
		b.advanceWithDigests(1)
		b.bus.disconnected = true
		for range 10 {
			b.changeRecord("a", false, false)
			b.changeRecord("b", b.seq%3 == 0, false)
			b.advanceWithDigests(7)
			b.expectInSync("some seconds later")
		}
		if n := len(b.takePulls()); n > 200 {
			t.Errorf("%d pulls in 70 s", n)
		}
		b.changeRecord("a", false, false)
		b.advanceWithDigests(1)
		b.expectInSync("one second later, after a long bus outage")
	})
}

func TestANewLeadersTableReplacesTheOld(t *testing.T) {
	withFollower(t, func(b *followerFixture) {
		for _, name := range []string{"a", "b", "vanished"} {
			b.changeRecord(name, false, false)
		}
		b.advanceWithDigests(2)
		b.leaderTable = New() // the new leader does not know "vanished"
		b.leaderTable.MarkSynced()
		b.setSource(b.leaderTable)
		b.epoch = 2
		b.seq = 0
		b.changeRecord("a", false, false)
		// The record "b" is lost on the bus.
		b.changeRecord("b", false, true)
		// Late messages from the old leader.
		b.bus.publish(wire.SubjectRecord, &wire.RecordAnnouncement{Record: newRecord("vanished", 1, 99)})
		b.bus.publish(wire.SubjectDigest, &wire.TableDigest{Version: &wire.Version{Epoch: 1, Seq: 99}, Count: 3})
		b.advanceWithDigests(2)
		b.expectInSync("under the new leader")
		if d := b.follower.Leader(); d.GetVersion().GetEpoch() != 2 {
			t.Errorf("the leader's digest is %v", d)
		}
	})
}

func TestASourceThatMissesARecordDoesNotRemoveIt(t *testing.T) {
	withFollower(t, func(b *followerFixture) {
		b.changeRecord("a", false, false)
		b.changeRecord("b", false, false)
		b.advanceWithDigests(2)
		incompleteTable := New() // the table of a queue node that has missed the record "b"
		incompleteTable.MarkSynced()
		incompleteTable.Apply(newRecord("a", 1, 1))
		incompleteTable.Apply(newRecord("d", 1, 4))
		b.setSource(incompleteTable)
		b.seq = 2
		// The record "c" is lost on the bus, which makes the follower pull.
		b.changeRecord("c", false, true)
		b.changeRecord("d", false, false)
		b.advanceWithDigests(3)
		if _, ok := b.followerTable.Get("b"); !ok {
			t.Error("b is gone because a source has missed it")
		}
		b.setSource(b.leaderTable)
		b.advanceWithDigests(3)
		b.expectInSync("with a better source")
	})
}

func TestFollowerDropsDeletionsThatSourcePurged(t *testing.T) {
	withFollower(t, func(b *followerFixture) {
		b.changeRecord("a", false, false)
		b.changeRecord("b", false, false)
		b.changeRecord("b", true, false)
		b.advanceWithDigests(2)
		b.leaderTable.PurgeDeletions(0)
		b.advanceWithDigests(3)
		b.expectInSync("after the source forgot")
	})
}

// When the whole system starts, no program can serve a pull yet, but the leader publishes its records on the
// bus.
func TestTableSyncsFromBusAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &followerFixture{T: t, bus: newFakeBus(), leaderTable: New(), followerTable: New(), epoch: 1}
		b.leaderTable.MarkSynced()
		b.follower = &Follower{
			Table: b.followerTable,
			Bus:   b.bus,
			Name:  "edge-0",
			Pull:  b.pull,
			Log:   slog.New(slog.DiscardHandler),
		}
		ctx, stop := context.WithCancel(t.Context())
		runErr := make(chan error)
		go func() { runErr <- b.follower.Run(ctx) }()
		synctest.Wait()
		b.changeRecord("a", false, false)
		// The record "b" is held back, and published below.
		b.changeRecord("b", false, true)
		b.advanceWithDigests(1)
		if b.followerTable.Synced() {
			t.Error("synced although a record that the digest counts is missing")
		}
		b.bus.publish(wire.SubjectRecord, &wire.RecordAnnouncement{Record: newRecord("b", 1, 2)})
		d := b.leaderTable.Digest()
		d.Leader = "scaler-0"
		b.bus.publish(wire.SubjectDigest, d)
		synctest.Wait()
		if !b.followerTable.Synced() {
			synctest.Sleep(pullDelay)
		}
		if !b.followerTable.Synced() {
			t.Error("not synced although the table matches the digest")
		}
		b.expectInSync("by the bus alone")
		b.takePulls()
		b.setSource(b.leaderTable)
		b.advanceWithDigests(10)
		b.expectPulls(0, "later, when a source could be asked")
		stop()
		<-runErr
	})
}

func TestFailingSourceIsRetriedWithBackoff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &followerFixture{T: t, bus: newFakeBus(), leaderTable: New(), followerTable: New(), epoch: 1}
		b.leaderTable.MarkSynced()
		b.bus.disconnected = true
		b.follower = &Follower{
			Table: b.followerTable,
			Bus:   b.bus,
			Name:  "edge-0",
			Pull:  b.pull,
			Log:   slog.New(slog.DiscardHandler),
		}
		ctx, stop := context.WithCancel(t.Context())
		runErr := make(chan error)
		go func() { runErr <- b.follower.Run(ctx) }()
		for _, span := range []struct {
			length             time.Duration
			minPulls, maxPulls int
		}{{10 * time.Second, maxFastUnsyncedRetries - 2, maxFastUnsyncedRetries + 2}, {20 * time.Second, 18, 22}} {
			synctest.Sleep(span.length)
			if n := len(b.takePulls()); n < span.minPulls || n > span.maxPulls || b.followerTable.Synced() {
				t.Errorf("%d pulls in %v, synced %v", n, span.length, b.followerTable.Synced())
			}
		}
		b.setSource(b.leaderTable)
		if err := b.followerTable.WaitSynced(t.Context()); err != nil {
			t.Error(err)
		}
		// The record is lost on the bus.
		b.changeRecord("a", false, true)
		synctest.Sleep(3 * time.Second)
		b.expectInSync("without any digest")
		stop()
		<-runErr
	})
}

func TestFollowerRepliesToDigestRequest(t *testing.T) {
	withFollower(t, func(b *followerFixture) {
		b.changeRecord("a", false, false)
		b.bus.publish(wire.SubjectDigestRequest, &wire.TableAsk{Scaler: "scaler-1"})
		if len(b.bus.replies) != 1 {
			t.Fatalf("replies to a digest request = %d, want 1", len(b.bus.replies))
		}
		if d, ok := b.bus.replies[0].(*wire.TableDigest); !ok || d.Sender != "edge-0" || d.Count != 1 || d.Leader != "" {
			t.Errorf("reply = %v, want a TableDigest from edge-0 with one record and no leader", b.bus.replies[0])
		}
	})
}
