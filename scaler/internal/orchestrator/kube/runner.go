package kube

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podlog"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

// labelPriorAttempts is the number of attempts that a run had before its previous Job was deleted.
const labelPriorAttempts = "slimfaas.io/prior-attempts"

// StartRun implements orchestrator.Runner. It creates the Kubernetes Job for one run of a SlimFaas job.
func (d *Driver) StartRun(ctx context.Context, request orchestrator.RunRequest) error {
	wrapErr := func(err error) error { return fmt.Errorf("start run %s: %w", request.Name, err) }
	if d.recordEpochAndReportStale(request.Epoch) {
		return wrapErr(orchestrator.ErrStaleEpoch)
	}
	d.runMu.Lock()
	s := d.activeJobWatch
	if s == nil {
		d.runMu.Unlock()
		return wrapErr(fmt.Errorf("%w: the jobs are not listed yet", orchestrator.ErrUnreachable))
	}
	definition, ok := s.lookupJob(request.Job)
	d.runMu.Unlock()
	if !ok {
		return wrapErr(fmt.Errorf("%w: there is no job %s", orchestrator.ErrNotFound, request.Job))
	}
	kubeJob, err := buildJob(definition.template, definition.Configuration, request, d.scope.Own)
	if err != nil {
		return wrapErr(err)
	}
	if request.PriorAttempts > 0 {
		kubeJob.Labels[labelPriorAttempts] = strconv.Itoa(request.PriorAttempts)
	}
	ctx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
	defer cancel()
	err = d.jobClient.Batch.Post().Namespace(definition.Namespace).Resource("jobs").Param("fieldManager",
		apiclient.UserAgent).Body(kubeJob).Do(ctx).Error()
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return wrapErr(d.classifyStartError(err, definition.Namespace))
	}
	d.permissions.Clear("jobs", definition.Namespace)
	s.waitForJobInCache(ctx, request.Name)
	return nil
}

// waitForJobInCache waits briefly until the watch delivers a newly created Job. Until then the run would
// appear to be missing, and the caller would start it again.
func (s *jobWatchSession) waitForJobInCache(ctx context.Context, name string) {
	s.runMu.Lock()
	if s.kubeJobs[name] != nil {
		s.runMu.Unlock()
		return
	}
	jobSeen := make(chan struct{})
	s.jobWaiters[name] = jobSeen
	s.runMu.Unlock()
	timer := time.NewTimer(jobCacheTimeout)
	defer timer.Stop()
	select {
	case <-jobSeen:
	case <-timer.C:
	case <-ctx.Done():
	}
	s.runMu.Lock()
	defer s.runMu.Unlock()
	if s.jobWaiters[name] == jobSeen {
		delete(s.jobWaiters, name)
	}
}

// classifyStartError wraps an error from creating a Job in the matching error of package orchestrator. A
// missing permission, and whatever else may pass, counts as ErrRetryLater, so that the run is retried instead of
// failed.
func (d *Driver) classifyStartError(err error, namespace string) error {
	var response apierrors.APIStatus
	switch {
	case !errors.As(err, &response):
		return fmt.Errorf("%w: %w", orchestrator.ErrUnreachable, err)
	case apierrors.IsNotFound(err):
		return fmt.Errorf("%w: %w", orchestrator.ErrNotFound, err)
	case apiclient.IsForbidden(err) && isRBACDenial(err.Error()):
		d.permissions.ReportMissing("jobs", "batch", namespace, "get, list, watch, create, delete", "jobs are not run")
	case apiclient.IsDenied(err):
		return fmt.Errorf("%w: %w", orchestrator.ErrRefused, err)
	}
	return fmt.Errorf("%w: %w", orchestrator.ErrRetryLater, err)
}

// isRBACDenial reports whether a Forbidden message comes from RBAC (`User "…" cannot create resource …`)
// and not from an admission webhook, whose arbitrary text follows `denied the request`.
func isRBACDenial(message string) bool {
	_, afterUser, found := strings.Cut(message, `User "`)
	return found && strings.Contains(afterUser, `" cannot `) && !apiclient.IsWebhookDenial(message)
}

// DeleteRun implements orchestrator.Runner. It deletes a run's Job with foreground propagation, so that the
// run still counts against the job's parallelism while its pods are terminating. epoch is the fencing token
// of the leading scaler.
func (d *Driver) DeleteRun(ctx context.Context, name string, epoch uint64) error {
	wrapErr := func(err error) error { return fmt.Errorf("drop run %s: %w", name, err) }
	if d.recordEpochAndReportStale(epoch) {
		return wrapErr(orchestrator.ErrStaleEpoch)
	}
	j, pods, err := d.lookupRun(name)
	if errors.Is(err, orchestrator.ErrNotFound) {
		return nil
	}
	if err != nil {
		return wrapErr(err)
	}
	d.keepLastOutput(ctx, j, pods)
	ctx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
	defer cancel()
	options := &metav1.DeleteOptions{
		PropagationPolicy: new(metav1.DeletePropagationForeground),
		Preconditions:     &metav1.Preconditions{UID: &j.UID},
	}
	err = d.jobClient.Batch.Delete().Namespace(j.Namespace).Resource("jobs").Name(name).Body(options).Do(ctx).Error()
	switch {
	case err == nil, apierrors.IsNotFound(err), apierrors.IsConflict(err):
		return nil
	case apiclient.IsForbidden(err):
		return wrapErr(fmt.Errorf("%w: %w", orchestrator.ErrRefused, err))
	}
	return wrapErr(fmt.Errorf("%w: %w", orchestrator.ErrUnreachable, err))
}

// lookupRun returns the cached Job of a run and its pods.
func (d *Driver) lookupRun(name string) (*batchv1.Job, map[string]*corev1.Pod, error) {
	d.runMu.Lock()
	defer d.runMu.Unlock()
	if d.activeJobWatch == nil {
		return nil, nil, fmt.Errorf("%w: the jobs are not listed yet", orchestrator.ErrUnreachable)
	}
	j := d.activeJobWatch.kubeJobs[name]
	if j == nil {
		return nil, nil, fmt.Errorf("%w: job run not found", orchestrator.ErrNotFound)
	}
	return j, maps.Clone(d.activeJobWatch.pods[name]), nil
}

// CopyRunOutput implements orchestrator.Runner. It reads the log of the run's newest pod.
func (d *Driver) CopyRunOutput(ctx context.Context, w io.Writer, name string, options logquery.Options) error {
	j, pods, err := d.lookupRun(name)
	if err != nil {
		return fmt.Errorf("read the output of %s: %w", name, err)
	}
	newest := newestPod(pods)
	if newest == nil {
		return nil // no pod has been created yet
	}
	return d.podLogs.CopyAndMapErrors(ctx, w, name, j.Namespace, newest.Name, podlog.NewOptions(mainContainerName(j), options))
}

// newestPod returns the pod of a run's latest attempt, or nil.
func newestPod(pods map[string]*corev1.Pod) (newest *corev1.Pod) {
	for _, pod := range pods {
		if newest == nil || newest.CreationTimestamp.Before(&pod.CreationTimestamp) {
			newest = pod
		}
	}
	return newest
}

// CopyReplicaOutput implements orchestrator.OutputReader. It reads the log of the first container in the
// function's template, and of those that have crashed.
func (d *Driver) CopyReplicaOutput(
	ctx context.Context, w io.Writer, function, replica string, options logquery.Options,
) error {
	_, o, err := d.lookupFunction(function)
	if err != nil {
		return fmt.Errorf("read the output of %s: %w", function, err)
	}
	var pod *corev1.Pod
	d.mu.Lock()
	for _, tracked := range d.cluster.podsByOwner[o.workloadRef] {
		if tracked.pod.Name == replica ||
			(replica == "" && (pod == nil || pod.CreationTimestamp.Before(&tracked.pod.CreationTimestamp))) {
			pod = tracked.pod
		}
	}
	d.mu.Unlock()
	if pod == nil {
		return fmt.Errorf("%w: %s has no such pod, and Kubernetes keeps no logs of deleted pods",
			orchestrator.ErrNotFound, function)
	}
	var mainContainer string // the API server requires a name if the pod has several containers
	for _, name := range slices.Backward(o.containerNames) {
		if slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool { return c.Name == name }) {
			mainContainer = name
		}
	}
	return podlog.CopyWithCrashes(w, pod, mainContainer, options, func(w io.Writer, podOptions *corev1.PodLogOptions) error {
		return d.podLogs.CopyAndMapErrors(ctx, w, function, pod.Namespace, pod.Name, podOptions)
	})
}
