package kube

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/events"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// repeatWarningsInterval is shorter than the hour for which Kubernetes keeps an Event.
	repeatWarningsInterval = 30 * time.Minute
	// minMaintenanceInterval is the minimum time between two iterations of Maintain, so that changes to many
	// sleep records (see Maintain) are saved in one write.
	minMaintenanceInterval = 500 * time.Millisecond
	// maintenanceRetryDelay is the time until a failed pass is repeated.
	maintenanceRetryDelay = 5 * time.Second
)

var errRecordsNotLoaded = errors.New("the ConfigMap " + sleepingConfigMap + " has not been read")

// maintainer does the work of Maintain.
type maintainer struct {
	view        *clusterView
	sleeping    *sleepTracker
	sleepStore  sleepStore
	scaler      *workloadScaler
	permissions *apiclient.Permissions
	events      *events.Recorder
	log         *slog.Logger

	mu     sync.Mutex   // held during requests for the ConfigMap, so that they take turns
	stored sleepRecords // what the ConfigMap holds; nil until run has loaded it
}

// loadRecords merges the stored records into those in memory, once in each run.
func (m *maintainer) loadRecords(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stored != nil {
		return nil
	}
	stored, valid, err := m.sleepStore.load(ctx)
	if err == nil {
		m.stored = stored
		m.view.mergeSleepRecords(valid)
	}
	return err
}

// saveRecords brings the ConfigMap up to date with the records in memory.
func (m *maintainer) saveRecords(ctx context.Context) (err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stored == nil {
		return errRecordsNotLoaded
	}
	m.stored, err = m.sleepStore.save(ctx, m.sleeping.snapshot(), m.stored)
	return err
}

// markFollowersUnsaved makes the next save write the followers' records again. Replacing the ConfigMap, as
// `kubectl replace` does, empties it, and the next leader would leave those followers at zero.
func (m *maintainer) markFollowersUnsaved() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for uid, record := range m.stored {
		if record.IsFollower {
			m.stored[uid] = sleepRecord{}
		}
	}
}

// run scales workloads back up that SlimFaas had scaled to zero and that have since stopped being functions, until ctx
// is done. To know which those are, it saves a sleep record for each workload that it scales to zero in a ConfigMap. It
// also records warning Events.
func (m *maintainer) run(ctx context.Context, mustStayAtZero func(name, namespace string) bool) {
	repeatTicker := time.NewTicker(repeatWarningsInterval)
	defer repeatTicker.Stop()
	var lastLoggedError string
	for ctx.Err() == nil {
		// Workloads are scaled back up from the records in memory even if the ConfigMap cannot be used.
		err := m.loadRecords(ctx)
		restorePostponed, restoreErr := m.restoreWorkloads(ctx, mustStayAtZero)
		if err == nil {
			err = m.saveRecords(ctx)
		}
		err = errors.Join(restoreErr, err)

		var retryTimer <-chan time.Time
		switch {
		case !restorePostponed && err == nil:
			lastLoggedError = ""
		case !restorePostponed && (apiclient.IsForbidden(err) || apierrors.IsNotFound(err)):
			retryTimer = time.After(m.permissions.PollInterval)
		default:
			retryTimer = time.After(maintenanceRetryDelay)
		}
		if err != nil && err.Error() != lastLoggedError && ctx.Err() == nil {
			lastLoggedError = err.Error()
			m.log.Warn("a sleeping workload that stops being a function may stay at 0 replicas", "err", err,
				"hint", "check that the scaler's Roles and the ConfigMap "+sleepingConfigMap+" are those of this release")
		}
		notify.Sleep(ctx, minMaintenanceInterval)
		select {
		case <-ctx.Done():
		case <-m.sleeping.changed:
		case <-m.sleeping.nextExpiry():
		case <-retryTimer:
		case <-repeatTicker.C:
			m.view.repeatWarnings()
			m.markFollowersUnsaved()
		}
	}
	m.markFollowersUnsaved()
	if err := m.saveRecords(context.WithoutCancel(ctx)); err != nil && !errors.Is(err, errRecordsNotLoaded) {
		m.log.Warn("sleep records not saved for the next leader", "err", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stored = nil
}

// restoreWorkloads starts the workloads that SlimFaas put to sleep and that are no longer functions or followers.
// postponed is true if one was skipped because mustStayAtZero returned true for it, or an old pod is stopping.
func (m *maintainer) restoreWorkloads(
	ctx context.Context, mustStayAtZero func(name, namespace string) bool,
) (postponed bool, err error) {
	for o, replicas := range m.view.sweepSleepRecords() {
		name := m.view.functionName(o.workloadRef)
		if mustStayAtZero(name, o.namespace) {
			postponed = true
			continue
		}
		requestCtx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
		resourceVersion, patchErr := m.scaler.patchScale(requestCtx, o, replicas)
		cancel()
		if apierrors.IsConflict(patchErr) {
			continue // the watch is about to show the newer object, which starts another pass
		}
		if errors.Is(patchErr, orchestrator.ErrReplicaStopping) {
			postponed = true
			continue
		}
		if patchErr != nil {
			err = fmt.Errorf("restore %s: %w", o.key(), patchErr)
			continue
		}
		m.view.cacheScaleResult(o, replicas, resourceVersion)
		m.log.Info("restored a sleeping workload that is no longer a function or follower",
			"workload", o.key(), "replicas", replicas)
		m.events.Record(o.reference(), corev1.EventTypeNormal, reasonRestored,
			fmt.Sprintf("Scaled from 0 to %d: SlimFaas had put it to sleep, and it is no longer a function or follower",
				replicas))
	}
	return postponed, err
}
