package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/events"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podlog"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// jobPermissions are the RBAC rules, as YAML, that the scaler's Role needs to run jobs.
const jobPermissions = `- {apiGroups: [batch], resources: [cronjobs], verbs: [get, list, watch]}, ` +
	`- {apiGroups: [batch], resources: [jobs], verbs: [get, list, watch, create, delete]} and ` + podlog.Permission

// WatchRuns sends the sink all jobs and runs, and then their changes, until ctx is done.
func (r *Runner) WatchRuns(ctx context.Context, sink orchestrator.RunSink) error {
	var lastSyncedEndedAt time.Time // when the last synced session ended; zero if there was none
	for {
		startedAt := time.Now()
		synced, err := r.watchRunsOnce(ctx, sink)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if synced {
			lastSyncedEndedAt = time.Now()
		}
		lacksPermission := errors.As(err, new(*orchestrator.JobsUnavailableError))
		// An API server that has just started briefly forbids everything.
		if lacksPermission && time.Since(lastSyncedEndedAt) < apiclient.ForbiddenGracePeriod {
			lacksPermission, err = false, fmt.Errorf("%w: previously granted permission was denied", orchestrator.ErrUnreachable)
		}
		sink.RunWatchLost(err)
		if lacksPermission {
			r.log.Info("jobs cannot be run", "reason", err)
			if !r.waitForJobPermission(ctx) {
				return ctx.Err()
			}
			continue
		}
		r.log.Warn("job watch ended, restarting it", "err", err)
		if err := r.sharedClient.WaitToReconnect(ctx, startedAt); err != nil {
			return err
		}
	}
}

// jobResources returns the resources to watch for jobs in a namespace. Pods need no additional permission,
// because the scaler already watches pods for functions.
func (r *Runner) jobResources(namespace string) (cronJobs, jobs, pods apiclient.ResourceClient) {
	ownRunsSelector := labelInstallation + "=" + r.scope.Own
	cronJobs = apiclient.ResourceClient{
		Client:    r.client.Batch,
		Resource:  "cronjobs",
		Namespace: namespace,
	}
	jobs = apiclient.ResourceClient{
		Client:    r.client.Batch,
		Resource:  "jobs",
		Namespace: namespace,
		Selector:  ownRunsSelector,
	}
	pods = apiclient.ResourceClient{
		Client:    r.client.Core,
		Resource:  "pods",
		Namespace: namespace,
		Selector:  ownRunsSelector,
	}
	return cronJobs, jobs, pods
}

// jobNamespaces splits the watched namespaces by whether the scaler may run jobs in them. A scaler that
// watches all namespaces but has no cluster-wide permission for jobs falls back to its own namespace.
func (r *Runner) jobNamespaces(ctx context.Context) (allowed, denied []string, err error) {
	for _, namespace := range r.scope.Watched {
		ok, err := r.canRunJobsIn(ctx, namespace)
		switch {
		case err != nil:
			return nil, nil, err
		case ok:
			allowed = append(allowed, namespace)
		default:
			denied = append(denied, namespace)
		}
	}
	if len(allowed) == 0 && r.scope.WatchesAll() {
		ok, err := r.canRunJobsIn(ctx, r.scope.Own)
		if err != nil {
			return nil, nil, err
		}
		if ok {
			allowed = []string{r.scope.Own}
		}
	}
	return allowed, denied, nil
}

func (r *Runner) canRunJobsIn(ctx context.Context, namespace string) (bool, error) {
	cronJobs, jobs, pods := r.jobResources(namespace)
	for _, resource := range []apiclient.ResourceClient{cronJobs, jobs, pods} {
		err := resource.CheckListPermission(ctx)
		if apiclient.IsForbidden(err) {
			return false, nil
		}
		if err != nil {
			return false, fmt.Errorf("list %s: %w: %w", resource.Resource, orchestrator.ErrUnreachable, err)
		}
	}
	return true, nil
}

// waitForJobPermission waits until jobs may be run in some namespace. It returns false if ctx is done first.
func (r *Runner) waitForJobPermission(ctx context.Context) bool {
	for notify.Sleep(ctx, r.permissions.PollInterval) {
		if allowed, _, err := r.jobNamespaces(ctx); err == nil && len(allowed) > 0 {
			return true
		}
	}
	return false
}

// watchRunsOnce runs one session until it fails. synced reports whether it delivered a snapshot.
func (r *Runner) watchRunsOnce(ctx context.Context, sink orchestrator.RunSink) (synced bool, err error) {
	allowed, denied, err := r.jobNamespaces(ctx)
	switch {
	case err != nil:
		return false, err
	case len(allowed) == 0:
		return false, &orchestrator.JobsUnavailableError{
			Remedy: "the scaler has no permission to run jobs: add the component deploy/kubernetes/components/jobs to the " +
				"overlay, or add these rules to the scaler's Role: " + jobPermissions,
		}
	}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	s := &session{
		catalog:      r.catalog,
		podLogs:      r.podLogs,
		claims:       r.claims,
		eventReader:  events.Reader{Client: r.sharedClient},
		sink:         sink,
		cronJobs:     map[string]*batchv1.CronJob{},
		kubeJobs:     map[string]*batchv1.Job{},
		pods:         map[string]map[string]*corev1.Pod{},
		deletedRuns:  map[string]deletedRun{},
		stoppedPods:  map[string]map[stoppedPod]bool{},
		outputs:      map[string]*attemptOutput{},
		lastOutputs:  map[string]*lastOutput{},
		eventReasons: map[string]string{},
		jobWaiters:   map[string]chan struct{}{},
	}
	r.current.Store(s)
	defer r.current.CompareAndSwap(s, &session{}) // frees its cache
	var wg sync.WaitGroup
	defer wg.Wait()
	defer abort(nil)
	readSlots := make(chan struct{}, maxOutputReaders)
	s.startOutputRead = func(request outputRequest) {
		wg.Go(func() {
			select {
			case readSlots <- struct{}{}:
				s.fetchOutput(ctx, request)
				<-readSlots
			case <-ctx.Done():
			}
		})
	}
	syncChecks, err := r.startInformers(ctx, s, &wg, abort, allowed)
	if err != nil {
		return false, err
	}
	timeoutCtx, cancel := context.WithTimeout(ctx, apiclient.SyncTimeout)
	defer cancel()
	if !cache.WaitForCacheSync(timeoutCtx.Done(), syncChecks...) {
		if cause := context.Cause(ctx); cause != nil {
			return false, cause
		}
		return false, fmt.Errorf("list jobs: timed out after %s", apiclient.SyncTimeout)
	}
	s.findMissedStops(ctx, r.log)
	s.publishSnapshot()
	defer s.stopPublishing()
	wg.Go(func() { s.pollPendingRuns(ctx) })
	if len(denied) > 0 {
		r.log.Warn("jobs are not run in some namespaces", "namespaces", denied, "add to the scaler's Role in them",
			jobPermissions)
		wg.Go(func() {
			for notify.Sleep(ctx, r.permissions.PollInterval) {
				if current, _, err := r.jobNamespaces(ctx); err == nil && !slices.Equal(current, allowed) {
					abort(apiclient.ErrPermissionGranted)
				}
			}
		})
	}
	<-ctx.Done()
	return true, context.Cause(ctx)
}

func (r *Runner) startInformers(
	ctx context.Context, s *session, wg *sync.WaitGroup, abort context.CancelCauseFunc, namespaces []string,
) (syncChecks []cache.InformerSynced, err error) {
	for _, namespace := range namespaces {
		cronJobs, jobs, pods := r.jobResources(namespace)
		for _, resource := range []struct {
			apiclient.InformerSpec
			put    func(any)
			remove func(namespace, name string)
		}{
			{
				apiclient.InformerSpec{
					ResourceClient: cronJobs,
					ExampleObject:  &batchv1.CronJob{},
					Trim:           TrimCronJob,
				},
				func(o any) { s.putCronJob(o.(*batchv1.CronJob)) },
				s.removeCronJob,
			},
			{
				apiclient.InformerSpec{
					ResourceClient: jobs,
					ExampleObject:  &batchv1.Job{},
					Trim:           trimJob,
				},
				func(o any) { s.putKubeJob(o.(*batchv1.Job)) },
				s.removeKubeJob,
			},
			{
				apiclient.InformerSpec{
					ResourceClient: pods,
					ExampleObject:  &corev1.Pod{},
					Trim:           podinfo.Trim,
				},
				func(o any) { s.putPod(o.(*corev1.Pod), false) },
				func(namespace, name string) {
					s.putPod(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}}, true)
				},
			},
		} {
			hasSynced, err := r.informers.Start(ctx, wg, resource.InformerSpec, abort, resource.put, resource.remove)
			if err != nil {
				return nil, err
			}
			syncChecks = append(syncChecks, hasSynced)
		}
	}
	return syncChecks, nil
}
