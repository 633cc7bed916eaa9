package functiontable

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/util/backoff"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// pullDelay is the delay between receiving a digest (the leader's checksum of its function table) that
	// differs from the local table, and pulling the missing records. Those records may be about to arrive on
	// the bus.
	pullDelay = 50 * time.Millisecond
	// digestTTL is how long the leader's last digest is trusted. After that, there is no leader or the bus is
	// down.
	digestTTL = 3 * wire.DigestInterval
	// pollInterval is how often the table is compared with the last digest, even if no message has woken Run.
	pollInterval = 2 * time.Second
	// leaderlessPollInterval is the interval of incremental pulls while no digests arrive. A record then
	// reaches an edge in two pulls (scaler to queue node, queue node to edge), and together they must not
	// delay async calls by more than 2 s.
	leaderlessPollInterval = 400 * time.Millisecond
	// pullTimeout bounds one pull, including all its pages.
	pullTimeout = 15 * time.Second
	// After a pull that failed or left a mismatch, the delay doubles from minBackoff to maxBackoff. Nothing
	// can be served before the first sync, so until then the first maxFastUnsyncedRetries delays are capped
	// at maxUnsyncedBackoff.
	minBackoff             = 50 * time.Millisecond
	maxUnsyncedBackoff     = 200 * time.Millisecond
	maxFastUnsyncedRetries = 50
	maxBackoff             = time.Second
)

// Bus is the part of the NATS client (*busclient.Bus) that a Follower uses.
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

// A Follower keeps a copy of the function table equal to that of the leading scaler (the leader). It applies
// the records published on the bus, and pulls records over RPC whenever a digest shows a difference. Set the
// exported fields, and then call Run once.
type Follower struct {
	Table *Table
	Bus   Bus
	Name  string // identifies this process when a new leader requests its digest
	// Pull reads from a source, which is a scaler or a queue node. It yields the pages of records newer than
	// since, or of all records if since is nil. An error ends the sequence. If the source has not synced its
	// own table yet, Pull must yield an error.
	//
	// Pull is called repeatedly from one goroutine, and should use another source after a failure.
	Pull func(ctx context.Context, since *wire.Version) iter.Seq2[*wire.PullResponse, error]
	Log  *slog.Logger

	lastDigest atomic.Pointer[receivedDigest]
	// forcePull makes Run pull even if the digest matches. It is set after a reconnect, and when a record was
	// too large for the bus, so that only its version was announced.
	forcePull        atomic.Bool
	wakeup           notify.Signal // wakes Run
	confirmedVersion *wire.Version // no record up to this version is missing; used only by Run
	failureCount     int           // consecutive pulls that failed or left a mismatch
}

// receivedDigest is a digest from the leader and its time of arrival.
type receivedDigest struct {
	digest     *wire.TableDigest
	receivedAt time.Time
}

// Leader returns the leader's digest, not its identity: the last digest that a leader published under the
// table's epoch (leadership term) or a higher one. It returns nil if none arrived in the last 3 s.
func (f *Follower) Leader() *wire.TableDigest {
	received := f.lastDigest.Load()
	if received == nil || time.Since(received.receivedAt) > digestTTL {
		return nil
	}
	return received.digest
}

// Run keeps the table up to date until ctx is done. It subscribes before its first pull, so that it misses no
// record. It returns an error only if it cannot subscribe.
func (f *Follower) Run(ctx context.Context) error {
	f.wakeup = notify.NewSignal()
	for subject, handle := range map[string]func([]byte, string){
		wire.SubjectRecord:        f.onRecord,
		wire.SubjectDigest:        f.onDigest,
		wire.SubjectDigestRequest: f.onDigestRequest,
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
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-f.wakeup:
			if !f.forcePull.Load() { // a digest differs: give the records time to arrive
				timer.Reset(pullDelay)
				continue
			}
		case <-timer.C:
		}
		timer.Reset(f.syncOnce(ctx))
	}
}

// requestPull makes Run pull immediately.
func (f *Follower) requestPull() {
	f.forcePull.Store(true)
	f.wakeup.Send()
}

// syncOnce pulls if necessary, and returns the delay until it should run again.
func (f *Follower) syncOnce(ctx context.Context) time.Duration {
	leaderDigest, pullIsForced := f.Leader(), f.forcePull.Swap(false)
	if leaderDigest != nil && f.matchesAndConfirmVersion(leaderDigest) && (!pullIsForced || !f.Table.Synced()) {
		// The table already matches the leader's, so even the initial forced pull is skipped: at cluster
		// startup, records arrive on the bus before any source can serve a pull.
		f.markSynced(leaderDigest)
		f.failureCount = 0
		return pollInterval
	}
	sinceVersion := f.confirmedVersion
	if f.failureCount > 0 || !f.Table.Synced() { // after a failure, and before the first sync, pull all records
		sinceVersion = nil
	}
	sourceDigest, err := f.pullAndApply(ctx, sinceVersion, leaderDigest)
	switch {
	case ctx.Err() != nil:
		return 0
	case err != nil:
		f.forcePull.Store(true)
		return f.backoffAfterFailure("pulling the function table failed", "err", err)
	}
	f.markSynced(sourceDigest)
	if latestDigest := f.Leader(); latestDigest != nil {
		leaderDigest = latestDigest
	}
	switch {
	case leaderDigest != nil && !f.matchesAndConfirmVersion(leaderDigest):
		return f.backoffAfterFailure("the function table still differs from the leader's",
			"count", leaderDigest.GetCount(), "epoch", leaderDigest.GetVersion().GetEpoch())
	case leaderDigest == nil && !f.matchesAndConfirmVersion(sourceDigest) &&
		compareVersions(sourceDigest.GetVersion(), f.Table.Digest().GetVersion()) >= 0:
		return f.backoffAfterFailure("the function table still differs from its source",
			"count", sourceDigest.GetCount(), "epoch", sourceDigest.GetVersion().GetEpoch())
	}
	f.failureCount = 0
	if leaderDigest == nil {
		return leaderlessPollInterval
	}
	return pollInterval
}

// markSynced marks the table as synced, and logs that the first time.
func (f *Follower) markSynced(digest *wire.TableDigest) {
	if !f.Table.Synced() {
		f.Log.Info("function table loaded",
			"functions", digest.GetCount(), "epoch", digest.GetVersion().GetEpoch())
		f.Table.MarkSynced()
	}
}

// matchesAndConfirmVersion reports whether the table matches d. If so, later incremental pulls start from d's version.
func (f *Follower) matchesAndConfirmVersion(d *wire.TableDigest) bool {
	if !f.Table.Matches(d) {
		return false
	}
	if f.confirmedVersion == nil || compareVersions(d.GetVersion(), f.confirmedVersion) > 0 {
		f.confirmedVersion = d.GetVersion()
	}
	return true
}

// backoffAfterFailure counts a failed pull and returns the delay before the next one. It logs message once
// per series of failures.
func (f *Follower) backoffAfterFailure(message string, attributes ...any) time.Duration {
	if f.failureCount == 3 { // a few failures are normal at startup, or if a digest precedes its record
		f.Log.Warn(message, attributes...) //nolint:sloglint // the message is one of three constants in syncOnce
	}
	maxDelay := maxBackoff
	if !f.Table.Synced() && f.failureCount < maxFastUnsyncedRetries {
		maxDelay = maxUnsyncedBackoff
	}
	f.failureCount++
	return backoff.Delay(f.failureCount, minBackoff, maxDelay)
}

// pullAndApply pulls the records newer than since, or all if it is nil, applies each page as it arrives, and
// returns the source's digest. After a full pull, it also removes the functions that the source did not list,
// but only if the source is authoritative: it is the leader, it has caught up with the leader's digest, or no
// leader is known (leaderDigest is nil). A queue node that lags behind may have missed a record that this
// table has.
func (f *Follower) pullAndApply(
	ctx context.Context, since *wire.Version, leaderDigest *wire.TableDigest,
) (*wire.TableDigest, error) {
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	var digest *wire.TableDigest
	isFullPull, listedNames := false, map[string]struct{}{}
	for page, err := range f.Pull(ctx, since) {
		if err != nil {
			return nil, err
		}
		if digest == nil {
			digest, isFullPull = page.GetDigest(), page.GetFull()
			if digest == nil {
				return nil, errors.New("the first page has no digest")
			}
		}
		for _, r := range page.GetRecords() {
			listedNames[r.GetName()] = struct{}{}
			f.Table.Apply(r)
		}
	}
	if digest == nil {
		return nil, errors.New("the source sent nothing")
	}
	if isFullPull {
		// Only the leader's own digest has its Leader field set.
		sourceIsAuthoritative := digest.GetLeader() != "" || leaderDigest == nil ||
			(digest.GetVersion().GetEpoch() == leaderDigest.GetVersion().GetEpoch() &&
				digest.GetCount() == leaderDigest.GetCount() &&
				compareVersions(digest.GetVersion(), leaderDigest.GetVersion()) >= 0)
		f.Table.dropUnlisted(listedNames, digest.GetVersion(), sourceIsAuthoritative)
	}
	return digest, nil
}

// onRecord applies a record that the leader published. If the record was too large for the bus and only its
// version was announced, it requests a pull. It ignores records of an older epoch: they come from a replaced
// leader, and the new leader republishes whatever is still valid.
func (f *Follower) onRecord(msg []byte, _ string) {
	var announcement wire.RecordAnnouncement
	if err := proto.Unmarshal(msg, &announcement); err != nil {
		f.Log.Warn("invalid bus message", "subject", wire.SubjectRecord, "err", err)
		return
	}
	if r := announcement.GetRecord(); r != nil {
		if r.GetVersion().GetEpoch() >= f.Table.Digest().GetVersion().GetEpoch() {
			f.Table.Apply(r)
		}
		return
	}
	if e := f.Table.lookup(announcement.GetName()); e == nil ||
		compareVersions(announcement.GetVersion(), e.Record.GetVersion()) > 0 {
		f.requestPull()
	}
}

// onDigest stores a digest that the leader published, unless it is outdated. It wakes Run if the table
// differs from the digest or is not synced yet.
func (f *Follower) onDigest(msg []byte, _ string) {
	var d wire.TableDigest
	if err := proto.Unmarshal(msg, &d); err != nil {
		f.Log.Warn("invalid bus message", "subject", wire.SubjectDigest, "err", err)
		return
	}
	if d.GetVersion().GetEpoch() < f.Table.Digest().GetVersion().GetEpoch() {
		return
	}
	if last := f.lastDigest.Load(); last != nil && compareVersions(d.GetVersion(), last.digest.GetVersion()) < 0 {
		return // reordered, or from a replaced leader
	}
	f.lastDigest.Store(&receivedDigest{digest: &d, receivedAt: time.Now()})
	if !f.Table.Synced() || !f.Table.Matches(&d) {
		f.wakeup.Send()
	}
}

// onDigestRequest replies to a new leader with this table's digest.
func (f *Follower) onDigestRequest(_ []byte, reply string) {
	d := f.Table.Digest()
	d.Sender = f.Name
	if err := f.Bus.Respond(reply, d); err != nil {
		f.Log.Debug("table digest reply not sent", "err", err) // the requester continues without it
	}
}
