package table

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// pullDelay is the delay between a mismatching digest and the pull. The missing records may still be
	// queued in another subscription.
	pullDelay = 50 * time.Millisecond
	// digestTTL is how long the leader's last digest is trusted. After that, there is no leader or the bus is
	// down.
	digestTTL = 3 * wire.DigestEvery
	// pollInterval is how often the table is compared with the last digest, as a safety net.
	pollInterval = 2 * time.Second
	// leaderlessPollInterval is the interval of incremental pulls while no digests arrive. A record needs two
	// pulls to reach an edge through a queue node, and async work may be at most 2 s late in total.
	leaderlessPollInterval = 400 * time.Millisecond
	// pullTimeout bounds one pull, including all its pages.
	pullTimeout = 15 * time.Second
	// After a pull that failed or left a mismatch, the delay doubles from minBackoff to maxBackoff. Nothing
	// can be served before the first sync, so until then the first fastUnsyncedPulls delays are capped at
	// maxUnsyncedBackoff.
	minBackoff         = 50 * time.Millisecond
	maxUnsyncedBackoff = 200 * time.Millisecond
	fastUnsyncedPulls  = 50
	maxBackoff         = time.Second
)

// Bus is the part of *nc.Bus that a Follower uses.
type Bus interface {
	// Subscribe calls handle for each message, in order. handle may keep msg.
	Subscribe(subject string, handle func(msg []byte, reply string)) (stop func(), err error)
	// Respond replies to a request.
	Respond(reply string, m proto.Message) error
	// Flush waits until the subscriptions are active.
	Flush(ctx context.Context) error
	// OnReconnect calls f after each new connection. f does not block.
	OnReconnect(f func()) (stop func())
}

// A Follower keeps a Table equal to the leading scaler's. It applies the records published on the bus, and
// pulls from a source whenever a digest shows a difference. Set the exported fields, and then call Run once.
type Follower struct {
	Table *Table
	Bus   Bus
	Name  string // identifies this process in replies to wire.TableAsk
	// Pull yields the pages of records newer than since, or of all records if since is nil. An error ends the
	// sequence, and a source that is not synced must yield one. Pull is called repeatedly from one goroutine,
	// and should use another source after a failure.
	Pull func(ctx context.Context, since *wire.Version) iter.Seq2[*wire.PullResponse, error]
	Log  *slog.Logger

	lastDigest atomic.Pointer[receivedDigest]
	forcePull  atomic.Bool   // pull even if the digest matches: after a reconnect, or for an oversized record
	wakeup     notify.Signal // wakes Run
	confirmed  *wire.Version // no record up to this version is missing; used only by Run
	failures   int           // consecutive pulls that failed or left a mismatch
}

// receivedDigest is a digest from the leader and its time of arrival.
type receivedDigest struct {
	digest *wire.TableDigest
	at     time.Time
}

// Leader returns the last digest that a leader published under the table's epoch or a higher one. It returns
// nil if none arrived in the last 3 s.
func (f *Follower) Leader() *wire.TableDigest {
	h := f.lastDigest.Load()
	if h == nil || time.Since(h.at) > digestTTL {
		return nil
	}
	return h.digest
}

// Run keeps the table up to date until ctx is done. It subscribes before its first pull, so that it misses no
// record. It returns an error only if it cannot subscribe.
func (f *Follower) Run(ctx context.Context) error {
	f.wakeup = notify.New()
	for subject, handle := range map[string]func([]byte, string){
		wire.SubjectRecord:   f.onRecord,
		wire.SubjectDigest:   f.onDigest,
		wire.SubjectTableAsk: f.onAsk,
	} {
		stop, err := f.Bus.Subscribe(subject, handle)
		if err != nil {
			return fmt.Errorf("following the function table: %w", err)
		}
		defer stop()
	}
	defer f.Bus.OnReconnect(func() { f.requestPull() })()
	if err := f.Bus.Flush(ctx); err != nil {
		f.Log.Debug("bus subscriptions not confirmed yet", "err", err) // the reconnect triggers another pull
	}
	f.forcePull.Store(true)
	wait := time.NewTimer(0)
	defer wait.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-f.wakeup:
			if !f.forcePull.Load() { // a digest differs: give the records time to arrive
				wait.Reset(pullDelay)
				continue
			}
		case <-wait.C:
		}
		wait.Reset(f.syncOnce(ctx))
	}
}

// requestPull makes Run pull immediately.
func (f *Follower) requestPull() {
	f.forcePull.Store(true)
	f.wakeup.Send()
}

// syncOnce pulls if necessary, and returns the delay until it should run again.
func (f *Follower) syncOnce(ctx context.Context) time.Duration {
	leader, forced := f.Leader(), f.forcePull.Swap(false)
	if leader != nil && f.confirmDigest(leader) && (!forced || !f.Table.Synced()) {
		f.markSynced(leader) // when the whole system starts, records arrive on the bus before any source is ready
		f.failures = 0
		return pollInterval
	}
	since := f.confirmed
	if f.failures > 0 || !f.Table.Synced() { // an incremental pull is not enough
		since = nil
	}
	digest, err := f.pullAndApply(ctx, since, leader)
	switch {
	case ctx.Err() != nil:
		return 0
	case err != nil:
		f.forcePull.Store(true)
		return f.recordFailure("pulling the function table", "err", err)
	}
	f.markSynced(digest)
	if newer := f.Leader(); newer != nil {
		leader = newer
	}
	switch {
	case leader != nil && !f.confirmDigest(leader):
		return f.recordFailure("the function table still differs from the leader's",
			"count", leader.GetCount(), "epoch", leader.GetVersion().GetEpoch())
	case leader == nil && !f.confirmDigest(digest) &&
		compareVersions(digest.GetVersion(), f.Table.Digest().GetVersion()) >= 0:
		return f.recordFailure("the function table still differs from its source",
			"count", digest.GetCount(), "epoch", digest.GetVersion().GetEpoch())
	}
	f.failures = 0
	if leader == nil {
		return leaderlessPollInterval
	}
	return pollInterval
}

// markSynced marks the table as synced, and logs that the first time.
func (f *Follower) markSynced(digest *wire.TableDigest) {
	if !f.Table.Synced() {
		f.Log.Info("the function table has been read",
			"functions", digest.GetCount(), "epoch", digest.GetVersion().GetEpoch())
		f.Table.MarkSynced()
	}
}

// confirmDigest reports whether the table matches d. If so, later incremental pulls start from d's version.
func (f *Follower) confirmDigest(d *wire.TableDigest) bool {
	if !f.Table.Matches(d) {
		return false
	}
	if f.confirmed == nil || compareVersions(d.GetVersion(), f.confirmed) > 0 {
		f.confirmed = d.GetVersion()
	}
	return true
}

// recordFailure counts a failure and returns the delay before the next pull. It logs once per series of
// failures.
func (f *Follower) recordFailure(message string, attributes ...any) time.Duration {
	if f.failures == 3 { // a few failures are normal at startup, and when a digest overtakes its record
		f.Log.Warn(message, attributes...) //nolint:sloglint // the message is one of three constants in syncOnce
	}
	limit := maxBackoff
	if !f.Table.Synced() && f.failures < fastUnsyncedPulls {
		limit = maxUnsyncedBackoff
	}
	pause := min(minBackoff<<min(f.failures, 10), limit)
	f.failures++
	return pause
}

// pullAndApply pulls and applies each page as it arrives. It removes functions that the source does not list
// only if the source is known to be complete, because a queue node may have missed a record that this table
// has.
func (f *Follower) pullAndApply(
	ctx context.Context, since *wire.Version, leader *wire.TableDigest,
) (*wire.TableDigest, error) {
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	var digest *wire.TableDigest
	full, listed := false, map[string]struct{}{}
	for page, err := range f.Pull(ctx, since) {
		if err != nil {
			return nil, err
		}
		if digest == nil {
			digest, full = page.GetDigest(), page.GetFull()
			if digest == nil {
				return nil, errors.New("the first page has no digest")
			}
		}
		for _, r := range page.GetRecords() {
			listed[r.GetName()] = struct{}{}
			f.Table.Apply(r)
		}
	}
	if digest == nil {
		return nil, errors.New("the source sent nothing")
	}
	if full {
		complete := digest.GetLeader() != "" || leader == nil ||
			digest.GetVersion().GetEpoch() == leader.GetVersion().GetEpoch() && digest.GetCount() == leader.GetCount() &&
				compareVersions(digest.GetVersion(), leader.GetVersion()) >= 0
		f.Table.dropUnlisted(listed, digest.GetVersion(), complete)
	}
	return digest, nil
}

// onRecord applies a published record, or requests a pull if only its version was announced. It ignores
// records of an older epoch: they come from a replaced leader, and the new leader republishes whatever is
// still valid.
func (f *Follower) onRecord(msg []byte, _ string) {
	var a wire.RecordAnnouncement
	if err := proto.Unmarshal(msg, &a); err != nil {
		f.Log.Warn("unreadable message on the bus", "subject", wire.SubjectRecord, "err", err)
		return
	}
	if r := a.GetRecord(); r != nil {
		if r.GetVersion().GetEpoch() >= f.Table.Digest().GetVersion().GetEpoch() {
			f.Table.Apply(r)
		}
		return
	}
	if e := f.Table.lookup(a.GetName()); e == nil || compareVersions(a.GetVersion(), e.Record.GetVersion()) > 0 {
		f.requestPull()
	}
}

func (f *Follower) onDigest(msg []byte, _ string) {
	var d wire.TableDigest
	if err := proto.Unmarshal(msg, &d); err != nil {
		f.Log.Warn("unreadable message on the bus", "subject", wire.SubjectDigest, "err", err)
		return
	}
	if d.GetVersion().GetEpoch() < f.Table.Digest().GetVersion().GetEpoch() {
		return
	}
	if last := f.lastDigest.Load(); last != nil && compareVersions(d.GetVersion(), last.digest.GetVersion()) < 0 {
		return // reordered, or from a replaced leader
	}
	f.lastDigest.Store(&receivedDigest{digest: &d, at: time.Now()})
	if !f.Table.Synced() || !f.Table.Matches(&d) {
		f.wakeup.Send()
	}
}

func (f *Follower) onAsk(_ []byte, reply string) {
	d := f.Table.Digest()
	d.Sender, d.SupportsPause = f.Name, true
	if err := f.Bus.Respond(reply, d); err != nil {
		f.Log.Debug("table digest reply not sent", "err", err) // the requester continues without it
	}
}
