package kube

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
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
	// minHealthyWatch is how long a session must have lasted to be restarted without a delay.
	minHealthyWatch = 10 * time.Second
	// shortRequestTimeout bounds pings, permission checks and other auxiliary requests.
	shortRequestTimeout = 3 * time.Second
	// syncTimeout bounds the initial listing of all resources.
	syncTimeout = time.Minute
	// forbiddenGrace is how long a previously readable namespace must stay forbidden before it is skipped.
	forbiddenGrace = 30 * time.Second
	// defaultPermissionPollInterval is the time between checks of whether a missing permission has been
	// granted.
	defaultPermissionPollInterval = 30 * time.Second
)

// errPermissionGranted ends a session so that the next one can use a newly granted permission.
var errPermissionGranted = errors.New("a missing permission was granted")

// Watch implements orchestrator.Orchestrator. After a watch fails, it lists everything again, so no change is
// missed. The API server's routine closing of a watch after some minutes is not a failure.
func (d *Driver) Watch(ctx context.Context, sink orchestrator.Sink) error {
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() { d.sendEvents(ctx) })
	for {
		began := time.Now()
		err := d.watchOnce(ctx, sink)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		sink.Lost(err)
		d.log.Warn("API server watch ended, restarting it", "err", err)
		if time.Since(began) < minHealthyWatch { // probably refused, and an immediate retry would be too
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
	timer := time.NewTimer(reconnectInterval/2 + rand.N(reconnectInterval)) //nolint:gosec // jitter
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

// session is one list-and-watch of all resources. It lasts until a watch fails.
type session struct {
	*Driver
	sink  orchestrator.Sink
	abort context.CancelCauseFunc

	// Guarded by Driver.mu:
	sessionView *view // becomes Driver.view once the listing is complete
	synced      bool  // the sink has received the snapshot
	components  map[string]orchestrator.Component
	// pollingRefusal holds the StatefulSets for which pollRefusal is running. startRefusalPoll runs it in the
	// background.
	pollingRefusal   map[ref]bool
	startRefusalPoll func(ref)
}

func (d *Driver) watchOnce(ctx context.Context, sink orchestrator.Sink) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	s := &session{
		Driver: d, sink: sink, abort: abort, components: map[string]orchestrator.Component{}, pollingRefusal: map[ref]bool{},
	}
	s.sessionView = newView(d.singleNamespace())
	s.sessionView.onMisannotated = func(r ref, why string) {
		d.log.Warn("workload is not a function", "workload", r.key(), "reason", why)
	}

	var work sync.WaitGroup
	defer work.Wait()
	defer abort(nil)
	s.startRefusalPoll = func(r ref) { work.Go(func() { s.pollRefusal(ctx, r) }) }
	registrations, missing, err := s.startInformers(ctx, &work)
	if err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	if !cache.WaitForCacheSync(bounded.Done(), registrations...) {
		if cause := context.Cause(ctx); cause != nil {
			return cause
		}
		return fmt.Errorf("list workloads: timed out after %s", syncTimeout)
	}
	s.publishSnapshot()
	defer s.deactivate()

	work.Go(func() { s.unmarkLoop(ctx) })
	if len(missing) > 0 {
		work.Go(func() { s.pollPermissions(ctx, missing) })
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// publishSnapshot installs the session's view, sends the sink all workloads, and starts the publishing of
// changes.
func (s *session) publishSnapshot() {
	s.mu.Lock()
	defer s.mu.Unlock()
	components := make([]orchestrator.Component, 0, len(s.components))
	for _, component := range s.components {
		components = append(components, component)
	}
	s.view = s.sessionView
	workloads := s.view.buildWorkloads()
	clear(s.published)
	for r := range s.view.objects {
		s.published[r] = true
		s.updateSleepRecord(r)
		s.reportProblems(r)
		if s.view.isMissingPod(r) {
			s.pollingRefusal[r] = true
			s.startRefusalPoll(r)
		}
	}
	s.Driver.session, s.synced = s, true
	s.sink.Reset(workloads, components)
}

// deactivate stops the publishing of changes.
func (s *session) deactivate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Driver.session, s.synced = nil, false
}

// watchedResource describes how one resource type is watched in one namespace.
type watchedResource struct {
	resourceClient
	group string
	// required means that nothing in the namespace works without this resource, which is therefore listed
	// first. For other resources, impact describes the effect of a missing permission.
	required bool
	impact   string
	object   runtime.Object
	trim     cache.TransformFunc
	put      func(s *session, object any) []ref
	remove   func(s *session, namespace, name string) []ref
	// onForbidden, if not nil, is called when the resource may not be listed in a namespace.
	onForbidden func(s *session, namespace string)
}

// watchedResources returns the resources to watch in all namespaces.
func (d *Driver) watchedResources() (all []watchedResource) {
	for _, ns := range d.namespaces {
		all = append(all,
			watchedResource{
				resourceClient: resourceClient{client: d.client.core, resource: "pods", namespace: ns}, required: true,
				object: &corev1.Pod{}, trim: trimPod,
				put:    func(s *session, o any) []ref { return s.sessionView.putPod(o.(*corev1.Pod)) },
				remove: func(s *session, ns, name string) []ref { return s.sessionView.removePod(ns, name) },
			},
			watchedResource{
				resourceClient: resourceClient{client: d.client.apps, resource: "deployments", namespace: ns}, group: "apps",
				impact: "functions that are Deployments are not seen", object: &appsv1.Deployment{}, trim: trimDeployment,
				put: func(s *session, o any) []ref {
					return s.sessionView.putObject(objectFromDeployment(o.(*appsv1.Deployment)))
				},
				remove: func(s *session, ns, name string) []ref { return s.sessionView.removeObject(ref{ns, deployment, name}) },
			},
			watchedResource{
				resourceClient: resourceClient{client: d.client.apps, resource: "statefulsets", namespace: ns}, group: "apps",
				impact: "functions that are StatefulSets are not seen", object: &appsv1.StatefulSet{}, trim: trimStatefulSet,
				put: func(s *session, o any) []ref {
					return s.sessionView.putObject(objectFromStatefulSet(o.(*appsv1.StatefulSet)))
				},
				remove: func(s *session, ns, name string) []ref { return s.sessionView.removeObject(ref{ns, statefulSet, name}) },
			},
			watchedResource{
				resourceClient: resourceClient{client: d.client.autoscaling, resource: "horizontalpodautoscalers", namespace: ns},
				group:          "autoscaling",
				impact:         "functions with a HorizontalPodAutoscaler or KEDA are scaled as if they had none",
				object:         &autoscalingv2.HorizontalPodAutoscaler{}, trim: trimMeta,
				put: func(s *session, o any) []ref {
					h := o.(*autoscalingv2.HorizontalPodAutoscaler)
					return s.sessionView.putAutoscaler(h.Namespace, autoscalerFromHPA(h))
				},
				remove: func(s *session, ns, name string) []ref { return s.sessionView.removeAutoscaler(ns, name) },
			},
			watchedResource{
				resourceClient: resourceClient{client: d.client.core, resource: "services", namespace: ns},
				impact:         "functions are called on the ports that their pods name, and not on those of their Services",
				object:         &corev1.Service{}, trim: trimService,
				put: func(s *session, o any) []ref {
					return s.workloadsSelectedBy(s.sessionView.putService(o.(*corev1.Service)))
				},
				remove: func(s *session, ns, name string) []ref {
					return s.workloadsSelectedBy(s.sessionView.removeService(ns, name))
				},
				onForbidden: func(s *session, ns string) { s.sessionView.servicesForbidden[ns] = true },
			},
		)
	}
	if d.ownNamespace != "" {
		all = append(all, watchedResource{
			resourceClient: resourceClient{
				client: d.client.core, resource: "pods", namespace: d.ownNamespace, selector: componentsSelector,
			},
			impact: "an edge that crashes delays scale-down for longer",
			object: &corev1.Pod{}, trim: trimOwnPod,
			put: func(s *session, o any) []ref {
				s.sessionView.putOwnPod(o.(*corev1.Pod))
				s.putComponent(componentFromPod(o.(*corev1.Pod)))
				return nil
			},
			remove: func(s *session, _, name string) []ref {
				delete(s.sessionView.ownRequests, name)
				s.putComponent(orchestrator.Component{Name: name})
				return nil
			},
		})
	}
	return all
}

// componentsSelector selects SlimFaas's own pods.
const componentsSelector = "app.kubernetes.io/part-of=slimfaas"

// permissionCheck tests a permission that was missing, and returns nil once it has been granted.
type permissionCheck func(context.Context) error

// startInformers starts an informer for each resource that may be watched. It also returns a check for each
// missing permission.
func (s *session) startInformers(
	ctx context.Context, work *sync.WaitGroup,
) (synced []cache.InformerSynced, missing []permissionCheck, err error) {
	skipped := map[string]bool{} // namespaces
	for _, r := range s.watchedResources() {
		if skipped[r.namespace] && !r.required && r.selector == "" {
			continue
		}
		switch err := s.checkListPermission(ctx, r.resourceClient); {
		case isForbidden(err) && r.required && !s.canSkipNamespace(r.namespace, len(skipped)+1):
			s.logWatchForbidden(r)
			return nil, nil, fmt.Errorf("list %s: %w: %w", r.resource, orchestrator.ErrRefused, err)
		case isForbidden(err):
			skipped[r.namespace] = skipped[r.namespace] || r.required
			s.logWatchForbidden(r)
			missing = append(missing, func(ctx context.Context) error { return s.checkListPermission(ctx, r.resourceClient) })
			if r.onForbidden != nil {
				r.onForbidden(s, r.namespace)
			}
			continue
		case err != nil:
			return nil, nil, fmt.Errorf("list %s: %w: %w", r.resource, orchestrator.ErrUnreachable, err)
		case r.required:
			s.forbiddenSince[r.namespace] = time.Time{}
		}
		hasSynced, err := s.startInformer(ctx, work, informerSpec{r.resourceClient, r.object, r.trim}, s.abort,
			func(o any) { s.applyChange(func() []ref { return r.put(s, o) }) },
			func(namespace, name string) { s.applyChange(func() []ref { return r.remove(s, namespace, name) }) })
		if err != nil {
			return nil, nil, err
		}
		synced = append(synced, hasSynced)
	}
	for _, ns := range s.namespaces {
		if !skipped[ns] && s.checkMarkPermission(ctx, ns) != nil {
			s.sessionView.markingForbidden[ns] = true
			missing = append(missing, func(ctx context.Context) error { return s.checkMarkPermission(ctx, ns) })
		}
	}
	return synced, missing, nil
}

// canSkipNamespace reports whether the session may continue without a forbidden namespace. At least one
// namespace must remain; skipCount includes this one. A previously readable namespace is skipped only after
// forbiddenGrace, because an API server that has just started briefly forbids everything.
func (s *session) canSkipNamespace(namespace string, skipCount int) bool {
	if skipCount >= len(s.namespaces) {
		return false
	}
	since, seen := s.forbiddenSince[namespace]
	if !seen {
		return true
	}
	if since.IsZero() {
		s.forbiddenSince[namespace] = time.Now()
		return false
	}
	return time.Since(since) > forbiddenGrace
}

// checkListPermission lists a single object, which is the cheapest test of the list permission.
func (d *Driver) checkListPermission(ctx context.Context, r resourceClient) error {
	ctx, cancel := context.WithTimeout(ctx, shortRequestTimeout)
	defer cancel()
	_, err := r.list(ctx, metav1.ListOptions{Limit: 1})
	return err
}

// pollPermissions ends the session as soon as one of the missing permissions is granted, so that it is
// restarted.
func (s *session) pollPermissions(ctx context.Context, missing []permissionCheck) {
	ticker := time.NewTicker(s.permissionPollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		for _, check := range missing {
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
	object runtime.Object
	trim   cache.TransformFunc
}

// startInformer starts an informer that runs until ctx is done. put and remove are called from a single
// goroutine.
func (d *Driver) startInformer(
	ctx context.Context, work *sync.WaitGroup, spec informerSpec, abort context.CancelCauseFunc,
	put func(any), remove func(
		namespace, name string,
	),
) (cache.InformerSynced, error) {
	informer := cache.NewSharedIndexInformer(d.newListWatch(ctx, spec.resourceClient, abort), spec.object, 0,
		cache.Indexers{})
	if err := informer.SetTransform(spec.trim); err != nil {
		return nil, fmt.Errorf("watch %s: %w", spec.resource, err)
	}
	registration, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    put,
		UpdateFunc: func(_, o any) { put(o) },
		DeleteFunc: func(o any) {
			if last, unknown := o.(cache.DeletedFinalStateUnknown); unknown {
				o = last.Obj
			}
			if deleted, ok := o.(metav1.Object); ok {
				remove(deleted.GetNamespace(), deleted.GetName())
			}
		},
	})
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", spec.resource, err)
	}
	work.Go(func() { informer.RunWithContext(ctx) })
	return registration.HasSynced, nil
}

// maxThrottleDuration is how long the API server may reject a watch with 429 before the session fails. The
// informer retries without missing anything, whereas a full relist would add to the server's load.
const maxThrottleDuration = 10 * time.Second

// newListWatch returns a ListerWatcher that aborts the session when a request fails. The informer would retry
// by itself, but the scaler would not know that its view is stale.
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
	tolerateThrottling := func(err error) bool {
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
			if !tolerateThrottling(err) {
				abortOnError("watch", err)
			}
			return events, err
		},
	}
}

// applyChange calls apply with mu held, and publishes the workloads that it returns.
func (s *session) applyChange(apply func() []ref) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := apply()
	if !s.synced {
		return
	}
	s.publishWorkloads(changed)
}

// publishWorkloads sends the sink the current state or deletion of each changed workload. The caller holds
// mu.
func (s *session) publishWorkloads(changed []ref) {
	for _, r := range changed {
		s.updateSleepRecord(r)
		s.reportProblems(r)
		if !s.pollingRefusal[r] && s.view.isMissingPod(r) {
			s.pollingRefusal[r] = true
			s.startRefusalPoll(r)
		}
		if w, ok := s.view.buildWorkload(r); ok {
			s.published[r] = true
			s.sink.Workload(w)
		} else if s.published[r] {
			delete(s.published, r)
			s.sink.Deleted(r.key())
		}
	}
}

// workloadsSelectedBy returns the workloads that the Services select. It returns nil during the initial
// listing, when the result is unused and would be slow to compute for thousands of Services. The caller holds
// mu.
func (s *session) workloadsSelectedBy(services []*servicePort) []ref {
	if !s.synced || len(services) == 0 {
		return nil
	}
	return s.sessionView.workloadsSelectedBy(services)
}

// putComponent stores the state of one of SlimFaas's own pods, and publishes it if it changed. The caller
// holds mu.
func (s *session) putComponent(p orchestrator.Component) {
	if old, known := s.components[p.Name]; known && old == p {
		return
	}
	s.components[p.Name] = p
	if s.synced {
		s.sink.Component(p)
	}
}
