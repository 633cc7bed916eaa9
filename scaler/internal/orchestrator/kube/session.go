package kube

import (
	"context"
	"fmt"
	"sync"
	"time"

	"k8s.io/client-go/tools/cache"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/jobs"
	"github.com/slimfaas/slimfaas/shared/function"
)

// watchSession is one list-and-watch of all resources. It lasts until a watch fails.
type watchSession struct {
	scope         apiclient.Scope
	servicePorts  function.PortRanges
	client        *apiclient.Client
	informers     *apiclient.Informers
	permissions   *apiclient.Permissions
	view          *clusterView
	deletionCosts *deletionCosts
	jobs          *jobs.Runner
	// forbiddenSince has an entry for each namespace that was once readable: the time since which listing it
	// has been forbidden, or zero. Each session hands it to the next, and only the Watch goroutine uses it.
	forbiddenSince map[string]time.Time
	abort          context.CancelCauseFunc // set by run

	// Guarded by view.mu, because the view takes over the cache and the feed once the listing is complete:
	sessionCache *clusterCache
	feed         *feed
	components   map[string]orchestrator.Component // SlimFaas's own pods, by name
}

// isPublishing reports whether the sink has received the snapshot, and the session has not ended. The caller holds
// view.mu.
func (s *watchSession) isPublishing() bool { return s.view.feed != nil && s.view.feed == s.feed }

// run lists and watches until a watch fails or ctx is done, and returns the reason.
func (s *watchSession) run(ctx context.Context) error {
	ctx, s.abort = context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer s.abort(nil)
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
	defer s.view.stopPublishing()

	wg.Go(func() { s.pollPodCreateErrors(ctx) })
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
	s.view.mu.Lock()
	defer s.view.mu.Unlock()
	components := make([]orchestrator.Component, 0, len(s.components))
	for _, component := range s.components {
		components = append(components, component)
	}
	s.keepNamespacesIfForbidden()
	s.sessionCache.inheritEnvironments(s.view.cluster)
	s.jobs.SetAddressClaims(s.sessionCache.claims)
	s.view.startPublishing(s.sessionCache, s.feed, components, s.scope.WatchesAll())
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
				r.onForbidden(r.Namespace)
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
			func(o any) { s.applyChange(func() []workloadRef { return r.put(o) }) },
			func(namespace, name string) {
				s.applyChange(func() []workloadRef { return r.remove(namespace, name) })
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
// apiclient.ForbiddenGracePeriod, because an API server that has just started briefly forbids everything. The first
// attempt starts that period.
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

// applyChange calls apply with view.mu held, and publishes the workloads that it returns.
func (s *watchSession) applyChange(apply func() []workloadRef) {
	s.view.mu.Lock()
	defer s.view.mu.Unlock()
	changed := apply()
	if !s.isPublishing() {
		return
	}
	s.view.publishWorkloads(changed)
	s.view.notifyOfEnvironments()
}

// workloadsSelectedBy returns the workloads that the Services select. It returns nil during the initial
// listing, when the result is unused and would be slow to compute for thousands of Services. The caller holds
// view.mu.
func (s *watchSession) workloadsSelectedBy(services []*servicePort) []workloadRef {
	if !s.isPublishing() || len(services) == 0 {
		return nil
	}
	return s.sessionCache.workloadsSelectedBy(services)
}

// updateOwnPodStatus stores the state of one of SlimFaas's own pods, and publishes it if it changed. The caller
// holds view.mu.
func (s *watchSession) updateOwnPodStatus(component orchestrator.Component) {
	if old, known := s.components[component.Name]; known && old == component {
		return
	}
	s.components[component.Name] = component
	if s.isPublishing() {
		s.feed.sink.ComponentChanged(component)
	}
}
