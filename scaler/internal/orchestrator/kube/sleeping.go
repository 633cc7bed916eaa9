package kube

import (
	"cmp"
	"log/slog"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/events"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// copiedZeroWindow is how long a follower's record outlasts its wake. A GitOps tool that ignores spec.replicas reads
// all counts before it applies anything, so it can write the 0 of the sleep to a follower that has woken since.
const copiedZeroWindow = 2 * time.Minute

// sleepRecord records that SlimFaas scaled a workload to zero and that nothing has scaled it since. If the
// workload stops being a function or follower, the scaler uses the record to start it again.
type sleepRecord struct {
	Namespace string `json:"namespace"`
	Kind      string `json:"kind"`
	Name      string `json:"name"`
	// Generation is the workload's latest metadata.generation at which it was known to be at zero replicas
	// because of SlimFaas, and not because of its user.
	Generation int64 `json:"generation"`
	// Replicas is the count to scale back up to. It is stored because the annotation that it comes from may
	// be removed together with the one that makes the workload a function.
	Replicas int `json:"replicas"`
	// IsFollower means that Replicas is the count that the workload had, and that nothing else could bring it back.
	IsFollower bool `json:"follower,omitempty"`

	// The other fields are only for followers.

	// WokeAt is when it was scaled up again, in Unix milliseconds, or zero while it sleeps.
	WokeAt int64 `json:"wokeAt,omitempty"`
	// CopiedAt is when a GitOps tool undid that wake. If it also undoes the wake that this causes, the 0 is from Git.
	CopiedAt int64 `json:"copiedAt,omitempty"`
	// OffByServerApply and OffByClientApply mean that an apply of 0 of that kind would switch it off. Only a change may
	// do that, so each is false if the workload already showed such an apply when it was last seen.
	OffByServerApply bool `json:"offByServer,omitempty"`
	OffByClientApply bool `json:"offByClient,omitempty"`
}

// sleepRecords are keyed by the UID of the workload.
type sleepRecords map[string]sleepRecord

func (r sleepRecord) ref() workloadRef { return workloadRef{r.Namespace, r.Kind, r.Name} }

func (r sleepRecord) expiresAt() time.Time { return time.UnixMilli(r.WokeAt).Add(copiedZeroWindow) }

// canSwitchOff reports whether a 0 that is applied to a sleeping follower can be taken for its owner's wish. It may
// also be a copy of the live count, as in an export, and a database must never stay down by mistake.
func (cluster *clusterCache) canSwitchOff(o *workloadObject) bool {
	return o.kind != kindStatefulSet && !o.replicasOwnership.isGitOps && !cluster.isSelectedByService(o)
}

// nextFollowerRecord returns the record of a follower whose state is now o. ok is false if the record has ended.
func nextFollowerRecord(r sleepRecord, o *workloadObject, canSwitchOff bool, now time.Time) (_ sleepRecord, ok bool) {
	ownership := o.replicasOwnership
	r.Generation = o.generation
	switch {
	case o.replicas > 0:
		r.Replicas = o.replicas
		r.WokeAt = cmp.Or(r.WokeAt, now.UnixMilli())
		return r, now.Sub(time.UnixMilli(r.CopiedAt)) >= copiedZeroWindow
	case r.WokeAt != 0:
		r.WokeAt = 0
		r.CopiedAt = now.UnixMilli()
		return r, isGitOpsManager(ownership.manager)
	case canSwitchOff && r.OffByServerApply && ownership.isAppliedOnServer,
		canSwitchOff && r.OffByClientApply && ownership.isLastAppliedZero():
		return r, false
	}
	// Any other change keeps the record, because a needless start does less harm than a database that stays at zero.
	r.OffByServerApply = canSwitchOff && !ownership.isAppliedOnServer
	r.OffByClientApply = canSwitchOff && !ownership.isLastAppliedZero()
	return r, true
}

// wakeReplicaCount returns the number of replicas to start a sleeping workload with. It returns fallback for
// a workload that is no longer a function and has no active minimum.
func wakeReplicaCount(o *workloadObject, fallback int) int {
	hasMinimum := o.annotations[function.AnnotationReplicasAtStart] != "" ||
		o.annotations[function.AnnotationMinActiveReplicas] != ""
	if !function.IsFunction(o.annotations) && !hasMinimum {
		return fallback
	}
	spec, _ := function.Parse(o.name, o.annotations)
	return spec.ActiveReplicas()
}

// sleepTracker holds the records of the workloads that SlimFaas scaled to zero. It is safe for concurrent use, but
// whoever passes it a clusterCache must hold that cache's lock.
type sleepTracker struct {
	events  *events.Recorder
	log     *slog.Logger
	changed notify.Signal // wakes Maintain, which saves and acts on the records

	mu       sync.Mutex
	records  sleepRecords
	isLoaded bool // the stored records have been merged since this scaler began to lead
}

func newSleepTracker(recorder *events.Recorder, log *slog.Logger) *sleepTracker {
	return &sleepTracker{
		events:  recorder,
		log:     log,
		changed: notify.NewSignal(),
		records: sleepRecords{},
	}
}

// snapshot returns a copy of the records.
func (t *sleepTracker) snapshot() sleepRecords {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.records)
}

// remember creates the sleepRecord for o, of which the scaler asks for zero replicas. It returns false if that exists.
func (t *sleepTracker) remember(cluster *clusterCache, o *workloadObject) (isNew bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.records[o.uid].Generation > o.generation {
		return false
	}
	record := sleepRecord{
		Namespace:  o.namespace,
		Kind:       o.kind,
		Name:       o.name,
		Generation: o.generation + 1,
		Replicas:   o.replicas,
		IsFollower: !function.IsFunction(o.annotations),
	}
	if !record.IsFollower {
		record.Replicas = wakeReplicaCount(o, 1)
	} else if cluster.canSwitchOff(o) {
		record.OffByServerApply = true // the scale-down takes spec.replicas from its managers
		record.OffByClientApply = !o.replicasOwnership.isLastAppliedZero()
	}
	t.records[o.uid] = record
	t.updateLocked(cluster, o.workloadRef)
	return true
}

// forget drops the records of workloads that were not scaled to zero after all.
func (t *sleepTracker) forget(uids ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, uid := range uids {
		delete(t.records, uid)
	}
	t.changed.Send()
}

// storedCount returns the values of follow.Follower's WakeReplicas and IsAsleep.
func (t *sleepTracker) storedCount(o *workloadObject) (replicas int, isAsleep bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if o.replicas > 0 {
		return 0, false
	}
	if !t.isLoaded {
		return 0, true
	}
	record, ok := t.records[o.uid]
	return record.Replicas, ok
}

// nextExpiry returns a channel that receives when sweep can drop the record of a follower that has woken, or nil.
func (t *sleepTracker) nextExpiry() <-chan time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	var first time.Time
	for _, record := range t.records {
		if record.WokeAt != 0 && (first.IsZero() || record.expiresAt().Before(first)) {
			first = record.expiresAt()
		}
	}
	if first.IsZero() {
		return nil
	}
	return time.After(time.Until(first))
}

// markUnloaded notes that another leader may change the stored records. Only the leader calls sweep, so no other scaler
// may keep the records that expire.
func (t *sleepTracker) markUnloaded() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isLoaded = false
	maps.DeleteFunc(t.records, func(_ string, record sleepRecord) bool { return record.WokeAt != 0 })
}

// merge adds the stored records to those in memory. cluster is nil if no watch is running.
func (t *sleepTracker) merge(cluster *clusterCache, stored sleepRecords) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isLoaded = true
	for uid, record := range stored {
		if record.Generation <= t.records[uid].Generation {
			continue
		}
		t.records[uid] = record
		if cluster != nil {
			t.updateLocked(cluster, record.ref())
		}
	}
}

// update updates or deletes a workload's record after the cached workload has changed.
func (t *sleepTracker) update(cluster *clusterCache, r workloadRef) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.updateLocked(cluster, r)
}

func (t *sleepTracker) updateLocked(cluster *clusterCache, r workloadRef) {
	o := cluster.workloads[r]
	if o == nil {
		t.changed.Send()
		return
	}
	record, ok := t.records[o.uid]
	if !ok {
		return
	}
	t.changed.Send()
	switch {
	case o.generation < record.Generation: // the watch has not shown the scale to zero yet
	case record.IsFollower && (o.replicas == 0 || t.isLoaded):
		t.records[o.uid], ok = nextFollowerRecord(record, o, cluster.canSwitchOff(o), time.Now())
		if !ok {
			delete(t.records, o.uid)
		}
	case o.replicas > 0, o.autoscalerSetting() == autoscalerExternal:
		delete(t.records, o.uid)
	case o.generation > record.Generation+1:
		// The spec changed at least twice while no scaler watched. Its user may have scaled it up and back to
		// zero, so the zero can no longer be attributed to SlimFaas.
		delete(t.records, o.uid)
		if !function.IsFunction(o.annotations) {
			const message = "No longer a function, but left at 0 replicas: it changed several times while no scaler was " +
				"watching, so it may have been scaled to 0 on purpose. Use kubectl scale to start it"
			t.log.Warn("workload not restored", "workload", r.key(), "reason", message)
			t.events.Record(o.reference(), corev1.EventTypeWarning, reasonNotRestored, message)
		}
	default:
		record.Generation, record.Replicas = o.generation, wakeReplicaCount(o, record.Replicas)
		t.records[o.uid] = record
	}
}

// sweep returns the sleeping workloads that are neither functions nor followers, each with the replica count to
// restore. It also drops the records of deleted workloads, and those that have expired. Nothing else lets a record
// expire, so a 0 that a GitOps tool wrote while no scaler was watching counts as a copy.
func (t *sleepTracker) sweep(cluster *clusterCache) map[*workloadObject]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	toRestore := map[*workloadObject]int{}
	for uid, record := range t.records {
		o := cluster.workloads[record.ref()]
		switch {
		case o == nil || o.uid != uid:
			delete(t.records, uid)
		case record.WokeAt != 0 && !time.Now().Before(record.expiresAt()):
			delete(t.records, uid)
		case function.IsFunction(o.annotations), cluster.isFollower(o):
		case o.replicas == 0 && o.generation == record.Generation:
			toRestore[o] = record.Replicas
		}
	}
	return toRestore
}
