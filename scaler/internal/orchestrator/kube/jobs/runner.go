// Package jobs runs SlimFaas jobs on Kubernetes. A job is defined by a CronJob or by the configuration, and each run of
// it is a Kubernetes Job.
package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podlog"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/job"
)

// labelPriorAttempts is the number of attempts that a run had before its previous Job was deleted.
const labelPriorAttempts = "slimfaas.io/prior-attempts"

// Options configures a Runner.
type Options struct {
	Scope apiclient.Scope
	// Client makes the requests about jobs, and SharedClient those for Events and the pings.
	Client, SharedClient *apiclient.Client
	Informers            *apiclient.Informers
	Permissions          *apiclient.Permissions
	// Configured are the jobs in addition to those defined by CronJobs.
	Configured job.Configurations
	// Problems says what is ignored of the setting that Configured come from.
	Problems []string
	Log      *slog.Logger
}

// Runner watches, starts and deletes runs. It is safe for concurrent use, and needs no lock: each session has its own.
type Runner struct {
	catalog
	client       *apiclient.Client
	sharedClient *apiclient.Client
	podLogs      podlog.Reader
	informers    *apiclient.Informers
	permissions  *apiclient.Permissions
	log          *slog.Logger

	// claims are those of the latest listing of workloads, or nil before the first. The sessions share the variable.
	claims *atomic.Pointer[podinfo.AddressClaims]
	// current is never nil. It is set before the session lists anything, so that SetAddressClaims cannot miss a snapshot.
	current atomic.Pointer[session]
}

// NewRunner returns a Runner. It does not contact the API server.
func NewRunner(options Options) *Runner {
	r := &Runner{
		catalog: catalog{
			scope:          options.Scope,
			configuredJobs: options.Configured,
			jobProblems:    options.Problems,
		},
		client:       options.Client,
		sharedClient: options.SharedClient,
		podLogs:      podlog.Reader{Client: options.Client},
		informers:    options.Informers,
		permissions:  options.Permissions,
		log:          options.Log,
		claims:       &atomic.Pointer[podinfo.AddressClaims]{},
	}
	r.current.Store(&session{})
	return r
}

// SetAddressClaims sets the claims that decide which addresses a run's pods own, and publishes all runs again.
func (r *Runner) SetAddressClaims(claims *podinfo.AddressClaims) {
	r.claims.Store(claims)
	r.current.Load().republishRuns()
}

// RepublishRun publishes a run again, after another pod has taken or released one of its addresses.
func (r *Runner) RepublishRun(name string) { r.current.Load().republishRuns(name) }

// StartRun creates the Kubernetes Job for one run of a SlimFaas job.
func (r *Runner) StartRun(ctx context.Context, request orchestrator.RunRequest) error {
	wrapErr := func(err error) error { return fmt.Errorf("start run %s: %w", request.Name, err) }
	s := r.current.Load()
	definition, err := s.definitionOf(request.Job)
	if err != nil {
		return wrapErr(err)
	}
	kubeJob, err := buildJob(definition.template, definition.Configuration, request, r.scope.Own)
	if err != nil {
		return wrapErr(err)
	}
	if request.PriorAttempts > 0 {
		kubeJob.Labels[labelPriorAttempts] = strconv.Itoa(request.PriorAttempts)
	}
	ctx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
	defer cancel()
	err = r.client.Batch.Post().Namespace(definition.Namespace).Resource("jobs").Param("fieldManager",
		apiclient.UserAgent).Body(kubeJob).Do(ctx).Error()
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return wrapErr(r.classifyStartError(err, definition.Namespace))
	}
	r.permissions.Clear("jobs", definition.Namespace)
	s.waitForJobInCache(ctx, request.Name)
	return nil
}

// classifyStartError wraps an error from creating a Job in the matching error of package orchestrator. A
// missing permission, and whatever else may pass, counts as ErrRetryLater, so that the run is retried instead of
// failed.
func (r *Runner) classifyStartError(err error, namespace string) error {
	var response apierrors.APIStatus
	switch {
	case !errors.As(err, &response):
		return fmt.Errorf("%w: %w", orchestrator.ErrUnreachable, err)
	case apierrors.IsNotFound(err):
		return fmt.Errorf("%w: %w", orchestrator.ErrNotFound, err)
	case apiclient.IsForbidden(err) && isRBACDenial(err.Error()):
		r.permissions.ReportMissing("jobs", "batch", namespace, "get, list, watch, create, delete", "jobs are not run")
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

// DeleteRun deletes a run's Job with foreground propagation, so that the
// run still counts against the job's parallelism while its pods are terminating.
func (r *Runner) DeleteRun(ctx context.Context, name string) error {
	wrapErr := func(err error) error { return fmt.Errorf("drop run %s: %w", name, err) }
	j, pods, err := r.current.Load().lookupRun(name)
	if errors.Is(err, orchestrator.ErrNotFound) {
		return nil
	}
	if err != nil {
		return wrapErr(err)
	}
	r.keepLastOutput(ctx, j, pods)
	ctx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
	defer cancel()
	options := &metav1.DeleteOptions{
		PropagationPolicy: new(metav1.DeletePropagationForeground),
		Preconditions:     &metav1.Preconditions{UID: &j.UID},
	}
	err = r.client.Batch.Delete().Namespace(j.Namespace).Resource("jobs").Name(name).Body(options).Do(ctx).Error()
	switch {
	case err == nil, apierrors.IsNotFound(err), apierrors.IsConflict(err):
		return nil
	case apiclient.IsForbidden(err):
		return wrapErr(fmt.Errorf("%w: %w", orchestrator.ErrRefused, err))
	}
	return wrapErr(fmt.Errorf("%w: %w", orchestrator.ErrUnreachable, err))
}

// CopyRunOutput reads the log of the run's newest pod.
func (r *Runner) CopyRunOutput(ctx context.Context, w io.Writer, name string, options logquery.Options) error {
	j, pods, err := r.current.Load().lookupRun(name)
	if err != nil {
		return fmt.Errorf("read the output of %s: %w", name, err)
	}
	newest := newestPod(pods)
	if newest == nil {
		return nil // no pod has been created yet
	}
	podOptions := podlog.NewOptions(mainContainerName(j), options)
	return r.podLogs.CopyAndMapErrors(ctx, w, name, j.Namespace, newest.Name, podOptions)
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
