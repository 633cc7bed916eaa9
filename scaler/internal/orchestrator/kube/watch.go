package kube

import (
	"context"
	"fmt"
	"sync"
	"time"

	"k8s.io/client-go/tools/cache"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
)

// Watch implements orchestrator.Orchestrator. After a watch fails, it lists everything again, so no change is
// missed. The API server's routine closing of a watch after some minutes is not a failure.
func (d *Driver) Watch(ctx context.Context, sink orchestrator.Sink) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { d.eventSender.Run(ctx, d.events.Pending()) })
	for {
		startedAt := time.Now()
		err := d.watchOnce(ctx, sink)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		sink.WatchLost(err)
		d.log.Warn("API server watch ended, restarting it", "err", err)
		if err := d.client.WaitToReconnect(ctx, startedAt); err != nil {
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
	s.sessionCache = newClusterCache(d.scope.Single())
	s.sessionCache.routing.portRange = d.servicePorts
	s.sessionCache.routing.ownNamespace = d.scope.Own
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
	syncCtx, cancel := context.WithTimeout(ctx, apiclient.SyncTimeout)
	defer cancel()
	if !cache.WaitForCacheSync(syncCtx.Done(), syncChecks...) {
		if cause := context.Cause(ctx); cause != nil {
			return cause
		}
		return fmt.Errorf("list workloads: timed out after %s", apiclient.SyncTimeout)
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
	s.jobs.SetAddressClaims(s.cluster.claims)
	workloads := s.cluster.buildWorkloads()
	clear(s.publishedWorkloads)
	for r := range s.cluster.workloads {
		s.publishedWorkloads[r] = true
		s.sleeping.update(s.cluster, r)
		s.problems.reportWorkload(s.cluster, r)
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
		if skippedNamespaces[r.Namespace] && !r.isRequired && r.Selector == "" {
			continue
		}
		switch err := r.checkReadPermission(ctx); {
		case apiclient.IsForbidden(err) && r.isRequired && !s.trySkipNamespace(r.Namespace, len(skippedNamespaces)+1):
			s.logWatchForbidden(r)
			return nil, nil, fmt.Errorf("list %s: %w: %w", r.Resource, orchestrator.ErrRefused, err)
		case apiclient.IsForbidden(err):
			skippedNamespaces[r.Namespace] = skippedNamespaces[r.Namespace] || r.isRequired
			s.logWatchForbidden(r)
			missingPermissions = append(missingPermissions, func(ctx context.Context) error {
				return r.checkReadPermission(ctx)
			})
			if r.onForbidden != nil {
				r.onForbidden(s, r.Namespace)
			}
			continue
		case err != nil:
			return nil, nil, fmt.Errorf("list %s: %w: %w", r.Resource, orchestrator.ErrUnreachable, err)
		case r.isRequired:
			s.forbiddenSince[r.Namespace] = time.Time{}
		}
		s.permissions.Clear(r.Resource, r.Namespace)
		spec := apiclient.InformerSpec{
			ResourceClient: r.ResourceClient,
			ExampleObject:  r.exampleObject,
			Trim:           r.trim,
		}
		hasSynced, err := s.informers.Start(ctx, wg, spec, s.abort,
			func(o any) { s.applyChange(func() []workloadRef { return r.put(s, o) }) },
			func(namespace, name string) {
				s.applyChange(func() []workloadRef { return r.remove(s, namespace, name) })
			})
		if err != nil {
			return nil, nil, err
		}
		syncChecks = append(syncChecks, hasSynced)
	}
	for _, ns := range s.scope.Watched {
		if !skippedNamespaces[ns] && s.deletionCosts.checkPodPatchPermission(ctx, ns) != nil {
			s.sessionCache.podPatchForbidden[ns] = true
			missingPermissions = append(missingPermissions, func(ctx context.Context) error {
				return s.deletionCosts.checkPodPatchPermission(ctx, ns)
			})
		}
	}
	return syncChecks, missingPermissions, nil
}

// trySkipNamespace reports whether the session may continue without a forbidden namespace. At least one
// namespace must remain; skipCount includes this one. A previously readable namespace is skipped only after
// apiclient.ForbiddenGracePeriod, because an API server that has just started briefly forbids everything. The first attempt
// starts that period.
func (s *watchSession) trySkipNamespace(namespace string, skipCount int) bool {
	if skipCount >= len(s.scope.Watched) {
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
	return time.Since(forbiddenSince) > apiclient.ForbiddenGracePeriod
}

// checkReadPermission tests the permission to list a resource. For an optional one it also tests the permission to
// watch, because a refused watch would end the session.
func (r watchedResource) checkReadPermission(ctx context.Context) error {
	if err := r.CheckListPermission(ctx); err != nil || r.isRequired {
		return err
	}
	return r.CheckWatchPermission(ctx)
}

// pollPermissions ends the session as soon as one of the missing permissions is granted, so that it is
// restarted.
func (s *watchSession) pollPermissions(ctx context.Context, missingPermissions []permissionCheck) {
	ticker := time.NewTicker(s.permissions.PollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		for _, check := range missingPermissions {
			if check(ctx) == nil {
				s.abort(apiclient.ErrPermissionGranted)
				return
			}
		}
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
		s.sleeping.update(s.cluster, r)
		s.problems.reportWorkload(s.cluster, r)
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
