package kube

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

const (
	// reconnectInterval is the mean time between attempts to reach an unresponsive API server.
	reconnectInterval = time.Second
	// minHealthyWatchDuration is how long a watchSession must have lasted to be restarted without a delay.
	minHealthyWatchDuration = 10 * time.Second
	// shortRequestTimeout bounds pings, permission checks and other auxiliary requests.
	shortRequestTimeout = 3 * time.Second
	// syncTimeout bounds the initial listing of all resources.
	syncTimeout = time.Minute
	// forbiddenGracePeriod is how long a previously readable namespace must stay forbidden before it is skipped.
	forbiddenGracePeriod = 30 * time.Second
	// defaultPermissionPollInterval is the time between checks of whether a missing permission has been
	// granted.
	defaultPermissionPollInterval = 30 * time.Second
)

// errPermissionGranted ends a watchSession so that the next one can use a newly granted permission.
var errPermissionGranted = errors.New("a missing permission was granted")

// Watch implements orchestrator.Orchestrator. After a watch fails, it lists everything again, so no change is
// missed. The API server's routine closing of a watch after some minutes is not a failure.
func (d *Driver) Watch(ctx context.Context, sink orchestrator.Sink) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { d.sendEvents(ctx) })
	for {
		startedAt := time.Now()
		err := d.watchOnce(ctx, sink)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		sink.WatchLost(err)
		d.log.Warn("API server watch ended, restarting it", "err", err)
		if time.Since(startedAt) < minHealthyWatchDuration { // it was probably refused, and an immediate retry would be too
			if err := sleepWithJitter(ctx); err != nil {
				return err
			}
		}
		if err := d.waitForAPIServer(ctx); err != nil {
			return err
		}
	}
}

// sleepWithJitter waits for reconnectInterval ± 50 %, or until ctx is done.
func sleepWithJitter(ctx context.Context) error {
	timer := time.NewTimer(reconnectInterval/2 + rand.N(reconnectInterval))
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}

// waitForAPIServer waits until the API server responds.
func (d *Driver) waitForAPIServer(ctx context.Context) error {
	for {
		pingCtx, cancel := context.WithTimeout(ctx, shortRequestTimeout)
		err := d.client.ping(pingCtx)
		cancel()
		if err == nil {
			return nil
		}
		if err := sleepWithJitter(ctx); err != nil {
			return err
		}
	}
}

// watchSession is one list-and-watch of all resources. It lasts until a watch fails.
type watchSession struct {
	*Driver
	sink  orchestrator.Sink
	abort context.CancelCauseFunc

	// Guarded by Driver.mu:
	sessionCache      *clusterCache // becomes Driver.cluster once the listing is complete
	snapshotDelivered bool
	components        map[string]orchestrator.Component // SlimFaas's own pods, by name
	// isPollingCreateError holds the StatefulSets for which pollPodCreateError is running.
	// startCreateErrorPoll runs it in the background.
	isPollingCreateError map[workloadRef]bool
	startCreateErrorPoll func(workloadRef)
}

func (d *Driver) watchOnce(ctx context.Context, sink orchestrator.Sink) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	s := &watchSession{
		Driver:               d,
		sink:                 sink,
		abort:                abort,
		components:           map[string]orchestrator.Component{},
		isPollingCreateError: map[workloadRef]bool{},
	}
	s.sessionCache = newClusterCache(d.singleNamespace())
	s.sessionCache.routing.portRange = d.servicePorts
	s.sessionCache.routing.ownNamespace = d.ownNamespace
	s.sessionCache.onMisannotated = func(r workloadRef, why string) {
		d.log.Warn("workload is not a function", "workload", r.key(), "reason", why)
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	defer abort(nil)
	s.startCreateErrorPoll = func(r workloadRef) { wg.Go(func() { s.pollPodCreateError(ctx, r) }) }
	syncChecks, missingPermissions, err := s.startInformers(ctx, &wg)
	if err != nil {
		return err
	}
	syncCtx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	if !cache.WaitForCacheSync(syncCtx.Done(), syncChecks...) {
		if cause := context.Cause(ctx); cause != nil {
			return cause
		}
		return fmt.Errorf("list workloads: timed out after %s", syncTimeout)
	}
	s.publishSnapshot()
	defer s.stopPublishing()

	wg.Go(func() { s.removeDeletionCostsLoop(ctx) })
	if len(missingPermissions) > 0 {
		wg.Go(func() { s.pollPermissions(ctx, missingPermissions) })
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// publishSnapshot installs the session's cache, sends the sink all workloads, and starts the publishing of
// changes.
func (s *watchSession) publishSnapshot() {
	s.mu.Lock()
	defer s.mu.Unlock()
	components := make([]orchestrator.Component, 0, len(s.components))
	for _, component := range s.components {
		components = append(components, component)
	}
	s.keepNamespacesIfForbidden()
	s.sessionCache.inheritEnvironments(s.cluster)
	s.cluster = s.sessionCache
	s.claims.Store(s.cluster.claims)
	s.republishRuns()
	workloads := s.cluster.buildWorkloads()
	clear(s.publishedWorkloads)
	for r := range s.cluster.workloads {
		s.publishedWorkloads[r] = true
		s.updateSleepRecord(r)
		s.reportProblems(r)
		if s.cluster.isMissingPod(r) {
			s.isPollingCreateError[r] = true
			s.startCreateErrorPoll(r)
		}
	}
	s.Driver.activeWatch, s.snapshotDelivered = s, true
	if sink, ok := s.sink.(orchestrator.DeletedWorkloadSink); ok {
		sink.ResetDeletedWorkloads(s.cluster.recordDeletedWorkloads(time.Now()))
	}
	s.publishNamespaces()
	s.sink.Reset(workloads, components)
	s.routingChanged.Send()
}

// stopPublishing stops the publishing of changes.
func (s *watchSession) stopPublishing() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Driver.activeWatch = nil
	s.snapshotDelivered = false
}

// permissionCheck tests a permission that was missing, and returns nil once it has been granted.
type permissionCheck func(context.Context) error

// startInformers starts an informer for each resource that may be watched. It also returns a check for each
// missing permission.
func (s *watchSession) startInformers(
	ctx context.Context, wg *sync.WaitGroup,
) (syncChecks []cache.InformerSynced, missingPermissions []permissionCheck, err error) {
	skippedNamespaces := map[string]bool{}
	for _, r := range s.watchedResources() {
		if skippedNamespaces[r.namespace] && !r.isRequired && r.selector == "" {
			continue
		}
		switch err := s.checkReadPermission(ctx, r); {
		case isForbidden(err) && r.isRequired && !s.trySkipNamespace(r.namespace, len(skippedNamespaces)+1):
			s.logWatchForbidden(r)
			return nil, nil, fmt.Errorf("list %s: %w: %w", r.resource, orchestrator.ErrRefused, err)
		case isForbidden(err):
			skippedNamespaces[r.namespace] = skippedNamespaces[r.namespace] || r.isRequired
			s.logWatchForbidden(r)
			missingPermissions = append(missingPermissions, func(ctx context.Context) error {
				return s.checkReadPermission(ctx, r)
			})
			if r.onForbidden != nil {
				r.onForbidden(s, r.namespace)
			}
			continue
		case err != nil:
			return nil, nil, fmt.Errorf("list %s: %w: %w", r.resource, orchestrator.ErrUnreachable, err)
		case r.isRequired:
			s.forbiddenSince[r.namespace] = time.Time{}
		}
		s.clearMissingPermission(r.resource, r.namespace)
		hasSynced, err := s.startInformer(ctx, wg, informerSpec{r.resourceClient, r.exampleObject, r.trim}, s.abort,
			func(o any) { s.applyChange(func() []workloadRef { return r.put(s, o) }) },
			func(namespace, name string) {
				s.applyChange(func() []workloadRef { return r.remove(s, namespace, name) })
			})
		if err != nil {
			return nil, nil, err
		}
		syncChecks = append(syncChecks, hasSynced)
	}
	for _, ns := range s.namespaces {
		if !skippedNamespaces[ns] && s.checkPodPatchPermission(ctx, ns) != nil {
			s.sessionCache.podPatchForbidden[ns] = true
			missingPermissions = append(missingPermissions, func(ctx context.Context) error {
				return s.checkPodPatchPermission(ctx, ns)
			})
		}
	}
	return syncChecks, missingPermissions, nil
}

// trySkipNamespace reports whether the session may continue without a forbidden namespace. At least one
// namespace must remain; skipCount includes this one. A previously readable namespace is skipped only after
// forbiddenGracePeriod, because an API server that has just started briefly forbids everything. The first attempt
// starts that period.
func (s *watchSession) trySkipNamespace(namespace string, skipCount int) bool {
	if skipCount >= len(s.namespaces) {
		return false
	}
	forbiddenSince, wasReadable := s.forbiddenSince[namespace]
	if !wasReadable {
		return true
	}
	if forbiddenSince.IsZero() {
		s.forbiddenSince[namespace] = time.Now()
		return false
	}
	return time.Since(forbiddenSince) > forbiddenGracePeriod
}

// checkListPermission lists a single object, which is the cheapest test of the list permission.
func (d *Driver) checkListPermission(ctx context.Context, r resourceClient) error {
	ctx, cancel := context.WithTimeout(ctx, shortRequestTimeout)
	defer cancel()
	_, err := r.list(ctx, metav1.ListOptions{Limit: 1})
	return err
}

// checkReadPermission tests the permission to list a resource. For an optional one it also tests the permission to
// watch, because a refused watch would end the session.
func (d *Driver) checkReadPermission(ctx context.Context, r watchedResource) error {
	if err := d.checkListPermission(ctx, r.resourceClient); err != nil || r.isRequired {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, shortRequestTimeout)
	defer cancel()
	events, err := r.watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=slimfaas-permission-check"})
	switch {
	case err == nil:
		events.Stop()
	case isForbidden(err):
		return err
	}
	return nil // the informer deals with any other failure
}

// pollPermissions ends the session as soon as one of the missing permissions is granted, so that it is
// restarted.
func (s *watchSession) pollPermissions(ctx context.Context, missingPermissions []permissionCheck) {
	ticker := time.NewTicker(s.permissionPollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		for _, check := range missingPermissions {
			if check(ctx) == nil {
				s.abort(errPermissionGranted)
				return
			}
		}
	}
}

// informerSpec describes what an informer watches, and how objects are trimmed before they are cached.
type informerSpec struct {
	resourceClient
	exampleObject runtime.Object
	trim          cache.TransformFunc
}

// startInformer starts an informer that runs until ctx is done. put and remove are called from a single
// goroutine.
func (d *Driver) startInformer(
	ctx context.Context, wg *sync.WaitGroup, spec informerSpec, abort context.CancelCauseFunc,
	put func(any), remove func(
		namespace, name string,
	),
) (cache.InformerSynced, error) {
	informer := cache.NewSharedIndexInformer(d.newListWatch(ctx, spec.resourceClient, abort), spec.exampleObject, 0,
		cache.Indexers{})
	if err := informer.SetTransform(spec.trim); err != nil {
		return nil, fmt.Errorf("watch %s: %w", spec.resource, err)
	}
	registration, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    put,
		UpdateFunc: func(_, o any) { put(o) },
		DeleteFunc: func(o any) {
			if tombstone, isTombstone := o.(cache.DeletedFinalStateUnknown); isTombstone {
				o = tombstone.Obj
			}
			if deleted, ok := o.(metav1.Object); ok {
				remove(deleted.GetNamespace(), deleted.GetName())
			}
		},
	})
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", spec.resource, err)
	}
	wg.Go(func() { informer.RunWithContext(ctx) })
	return registration.HasSynced, nil
}

// maxThrottleDuration is how long the API server may reject a watch with 429 before the session fails. The
// informer retries without missing anything, whereas a full relist would add to the server's load.
const maxThrottleDuration = 10 * time.Second

// newListWatch returns a ListerWatcher that aborts the session when a request fails. The informer would retry
// by itself, but the scaler would not know that its cache is stale.
func (d *Driver) newListWatch(
	ctx context.Context, r resourceClient, abort context.CancelCauseFunc,
) cache.ListerWatcher {
	abortOnError := func(verb string, err error) {
		if err != nil && ctx.Err() == nil && !isRecoverableWatchError(err) {
			abort(fmt.Errorf("%s %s: %w", verb, r.resource, err))
		}
	}
	var mu sync.Mutex            // guards throttledSince
	var throttledSince time.Time // zero unless the last watch request got a 429
	isTolerableThrottling := func(err error) bool {
		mu.Lock()
		defer mu.Unlock()
		if !apierrors.IsTooManyRequests(err) {
			throttledSince = time.Time{}
			return false
		}
		if throttledSince.IsZero() {
			throttledSince = time.Now()
		}
		return time.Since(throttledSince) < maxThrottleDuration
	}
	return &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			d.listCount.Add(1)
			list, err := r.list(ctx, o)
			abortOnError("list", err)
			return list, err
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			if o.SendInitialEvents != nil && *o.SendInitialEvents {
				d.listCount.Add(1) // a streaming list
			}
			events, err := r.watch(ctx, o)
			if !isTolerableThrottling(err) {
				abortOnError("watch", err)
			}
			return events, err
		},
	}
}

// applyChange calls apply with mu held, and publishes the workloads that it returns.
func (s *watchSession) applyChange(apply func() []workloadRef) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := apply()
	if !s.snapshotDelivered {
		return
	}
	s.publishWorkloads(changed)
	s.notifyOfEnvironments()
}

// publishWorkloads sends the sink the current state or deletion of each changed workload. The caller holds
// mu.
func (s *watchSession) publishWorkloads(changed []workloadRef) {
	for _, r := range changed {
		s.updateSleepRecord(r)
		s.reportProblems(r)
		if !s.isPollingCreateError[r] && s.cluster.isMissingPod(r) {
			s.isPollingCreateError[r] = true
			s.startCreateErrorPoll(r)
		}
		w, isFunction := s.cluster.buildWorkload(r)
		if isFunction {
			s.publishedWorkloads[r] = true
			delete(s.cluster.leavingUntil, r)
			s.sink.WorkloadChanged(w)
		}
		mayListPods := !isFunction || w.IsBypassed
		if mayListPods && len(s.cluster.routing.byTarget[objectName{r.namespace, r.name}]) > 0 {
			s.routingChanged.Send()
		}
		s.publishDeletedWorkload(r) // in this order, the sink never lacks a stopping replica
		if !isFunction && s.publishedWorkloads[r] && !s.tryDelayDeletion(r) {
			delete(s.cluster.leavingUntil, r)
			delete(s.publishedWorkloads, r)
			s.sink.WorkloadDeleted(r.key())
		}
	}
}

// workloadsSelectedBy returns the workloads that the Services select. It returns nil during the initial
// listing, when the result is unused and would be slow to compute for thousands of Services. The caller holds
// mu.
func (s *watchSession) workloadsSelectedBy(services []*servicePort) []workloadRef {
	if !s.snapshotDelivered || len(services) == 0 {
		return nil
	}
	return s.sessionCache.workloadsSelectedBy(services)
}

// updateOwnPodStatus stores the state of one of SlimFaas's own pods, and publishes it if it changed. The caller
// holds mu.
func (s *watchSession) updateOwnPodStatus(component orchestrator.Component) {
	if old, known := s.components[component.Name]; known && old == component {
		return
	}
	s.components[component.Name] = component
	if s.snapshotDelivered {
		s.sink.ComponentChanged(component)
	}
}
