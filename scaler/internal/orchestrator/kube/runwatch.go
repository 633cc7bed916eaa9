package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/events"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podlog"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// jobCacheTimeout is how long StartRun waits for the watch to deliver a newly created Job.
	jobCacheTimeout = 2 * time.Second
	// maxOutputReaders limits concurrent reads of the logs of terminated job containers. The output is read when the
	// container exits, because the pod may disappear right afterwards.
	maxOutputReaders = 8
	// pendingPollInterval is the time between checks of why a run is pending.
	pendingPollInterval = 2 * time.Second
	// podWarningDelay is how long a pod may be pending before its Events are read.
	podWarningDelay = 10 * time.Second

	kindJob = "Job"
)

// The RBAC rules, as YAML, that the scaler's Role needs to run jobs.
const (
	jobPermissions = `- {apiGroups: [batch], resources: [cronjobs], verbs: [get, list, watch]}, ` +
		`- {apiGroups: [batch], resources: [jobs], verbs: [get, list, watch, create, delete]} and ` + podlog.Permission
)

var _ orchestrator.Runner = (*Driver)(nil)

// jobWatchSession is one list-and-watch of all jobs and their runs, and the cache that it fills. A SlimFaas
// job is defined by a CronJob or by the configuration, and each run of it is a Kubernetes Job, which may make
// several attempts. The session lasts until a watch fails.
type jobWatchSession struct {
	*Driver
	eventReader     events.Reader
	sink            orchestrator.RunSink
	startOutputRead func(outputRequest) // runs fetchOutput in the background

	// Guarded by Driver.runMu:
	snapshotDelivered bool                              // the sink has received the snapshot
	cronJobs          map[string]*batchv1.CronJob       // those that define jobs, by namespace/name
	kubeJobs          map[string]*batchv1.Job           // by run name, which is unique across namespaces
	pods              map[string]map[string]*corev1.Pod // by run name, then pod name
	deletedRuns       map[string]deletedRun             // by run name
	outputs           map[string]*attemptOutput         // by run name
	lastOutputs       map[string]*lastOutput            // by run name, for unfinished runs that are being deleted
	eventReasons      map[string]string                 // by run name: why it is pending, according to Events
	jobWaiters        map[string]chan struct{}          // closed when the watch delivers the named Job
}

// outputRequest identifies the attempt whose output is to be read.
type outputRequest struct {
	runName, namespace, container string
	*endedAttempt
}

// attemptOutput is the tail of the output of a run's last ended attempt.
type attemptOutput struct {
	containerID   string // identifies the attempt
	isFetched     bool   // false while the output is being read
	text          string
	missingReason string // why the output could not be read
}

// WatchRuns implements orchestrator.Runner.
func (d *Driver) WatchRuns(ctx context.Context, sink orchestrator.RunSink) error {
	var lastSyncedEndedAt time.Time // when the last synced session ended; zero if there was none
	for {
		startedAt := time.Now()
		synced, err := d.watchRunsOnce(ctx, sink)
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
			d.log.Info("jobs cannot be run", "reason", err)
			if !d.waitForJobPermission(ctx) {
				return ctx.Err()
			}
			continue
		}
		d.log.Warn("job watch ended, restarting it", "err", err)
		if err := d.client.WaitToReconnect(ctx, startedAt); err != nil {
			return err
		}
	}
}

// jobResources returns the resources to watch for jobs in a namespace. Pods need no additional permission,
// because the scaler already watches pods for functions.
func (d *Driver) jobResources(namespace string) (cronJobs, jobs, pods apiclient.ResourceClient) {
	ownRunsSelector := labelInstallation + "=" + d.scope.Own
	cronJobs = apiclient.ResourceClient{
		Client:    d.jobClient.Batch,
		Resource:  "cronjobs",
		Namespace: namespace,
	}
	jobs = apiclient.ResourceClient{
		Client:    d.jobClient.Batch,
		Resource:  "jobs",
		Namespace: namespace,
		Selector:  ownRunsSelector,
	}
	pods = apiclient.ResourceClient{
		Client:    d.jobClient.Core,
		Resource:  "pods",
		Namespace: namespace,
		Selector:  ownRunsSelector,
	}
	return cronJobs, jobs, pods
}

// jobNamespaces splits the watched namespaces by whether the scaler may run jobs in them. A scaler that
// watches all namespaces but has no cluster-wide permission for jobs falls back to its own namespace.
func (d *Driver) jobNamespaces(ctx context.Context) (allowed, denied []string, err error) {
	for _, namespace := range d.scope.Watched {
		ok, err := d.canRunJobsIn(ctx, namespace)
		switch {
		case err != nil:
			return nil, nil, err
		case ok:
			allowed = append(allowed, namespace)
		default:
			denied = append(denied, namespace)
		}
	}
	if len(allowed) == 0 && d.scope.WatchesAll() {
		ok, err := d.canRunJobsIn(ctx, d.scope.Own)
		if err != nil {
			return nil, nil, err
		}
		if ok {
			allowed = []string{d.scope.Own}
		}
	}
	return allowed, denied, nil
}

func (d *Driver) canRunJobsIn(ctx context.Context, namespace string) (bool, error) {
	cronJobs, jobs, pods := d.jobResources(namespace)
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
func (d *Driver) waitForJobPermission(ctx context.Context) bool {
	for notify.Sleep(ctx, d.permissions.PollInterval) {
		if allowed, _, err := d.jobNamespaces(ctx); err == nil && len(allowed) > 0 {
			return true
		}
	}
	return false
}

// watchRunsOnce runs one jobWatchSession until it fails. synced reports whether it delivered a snapshot.
func (d *Driver) watchRunsOnce(ctx context.Context, sink orchestrator.RunSink) (synced bool, err error) {
	allowed, denied, err := d.jobNamespaces(ctx)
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
	s := &jobWatchSession{
		Driver:       d,
		eventReader:  events.Reader{Client: d.client},
		sink:         sink,
		cronJobs:     map[string]*batchv1.CronJob{},
		kubeJobs:     map[string]*batchv1.Job{},
		pods:         map[string]map[string]*corev1.Pod{},
		deletedRuns:  map[string]deletedRun{},
		outputs:      map[string]*attemptOutput{},
		lastOutputs:  map[string]*lastOutput{},
		eventReasons: map[string]string{},
		jobWaiters:   map[string]chan struct{}{},
	}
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
	syncChecks, err := s.startInformers(ctx, &wg, abort, allowed)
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
	s.publishSnapshot()
	defer s.stopPublishing()
	wg.Go(func() { s.pollPendingRuns(ctx) })
	if len(denied) > 0 {
		d.log.Warn("jobs are not run in some namespaces", "namespaces", denied, "add to the scaler's Role in them",
			jobPermissions)
		wg.Go(func() {
			for notify.Sleep(ctx, d.permissions.PollInterval) {
				if current, _, err := d.jobNamespaces(ctx); err == nil && !slices.Equal(current, allowed) {
					abort(apiclient.ErrPermissionGranted)
				}
			}
		})
	}
	<-ctx.Done()
	return true, context.Cause(ctx)
}

func (s *jobWatchSession) startInformers(
	ctx context.Context, wg *sync.WaitGroup, abort context.CancelCauseFunc, namespaces []string,
) (syncChecks []cache.InformerSynced, err error) {
	for _, namespace := range namespaces {
		cronJobs, jobs, pods := s.jobResources(namespace)
		for _, resource := range []struct {
			apiclient.InformerSpec
			put    func(any)
			remove func(namespace, name string)
		}{
			{
				apiclient.InformerSpec{
					ResourceClient: cronJobs,
					ExampleObject:  &batchv1.CronJob{},
					Trim:           trimCronJob,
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
			hasSynced, err := s.informers.Start(ctx, wg, resource.InformerSpec, abort, resource.put, resource.remove)
			if err != nil {
				return nil, err
			}
			syncChecks = append(syncChecks, hasSynced)
		}
	}
	return syncChecks, nil
}

// publishSnapshot sends the sink all jobs and runs, and starts the publishing of changes.
func (s *jobWatchSession) publishSnapshot() {
	s.runMu.Lock()
	defer s.runMu.Unlock()
	names := map[string]bool{}
	for name := range s.configuredJobs {
		names[s.jobName(s.defaultJobNamespace(), name)] = true
	}
	for _, c := range s.cronJobs {
		names[s.jobName(c.Namespace, c.Name)] = true
	}
	var jobs []orchestrator.Job
	for name := range names {
		if definition, ok := s.lookupJob(name); ok {
			jobs = append(jobs, definition.Job)
		}
	}
	if len(s.jobProblems) > 0 {
		jobs = append(jobs, orchestrator.Job{Name: job.SettingName, ConfigWarnings: s.jobProblems, IsIgnored: true})
	}
	runs := s.recordDeletedRuns(time.Now())
	for name := range s.kubeJobs {
		runs = append(runs, s.runState(name))
	}
	s.snapshotDelivered, s.activeJobWatch = true, s
	s.sink.ResetRuns(jobs, runs)
}

func (s *jobWatchSession) stopPublishing() {
	s.runMu.Lock()
	defer s.runMu.Unlock()
	s.snapshotDelivered = false
	s.activeJobWatch = nil
}

// runState returns the state of a run, with its output if it has ended. It starts reading the output of a
// newly ended attempt. The caller holds runMu.
func (s *jobWatchSession) runState(name string) orchestrator.Run {
	j := s.kubeJobs[name]
	// The pods of a deleted Job with this name may still be stopping. They are among the prior attempts.
	pods := maps.Clone(s.pods[name])
	maps.DeleteFunc(pods, func(_ string, pod *corev1.Pod) bool {
		owner := metav1.GetControllerOfNoCopy(pod)
		return owner != nil && owner.UID != j.UID
	})
	run := runFromJob(j, pods)
	run.Namespace = j.Namespace
	priorAttempts, _ := strconv.Atoi(j.Labels[labelPriorAttempts]) // 0 without the label
	run.Attempts += priorAttempts
	run.Identity = s.claims.Load().IdentityOf(s.podsOfRun(j.Namespace, name)...)
	isUnexplained := run.Detail == "" && run.Phase == orchestrator.RunPending
	if reason := s.eventReasons[name]; reason != "" && (isUnexplained || run.Phase == orchestrator.RunRetrying) {
		run.Detail = strings.TrimPrefix(run.Detail+"; "+reason, "; ")
	}
	lastAttempt, cached := lastEndedAttempt(j, pods), s.outputs[name]
	if lastAttempt != nil && (cached == nil || cached.containerID != lastAttempt.ContainerID) {
		cached = &attemptOutput{containerID: lastAttempt.ContainerID}
		s.outputs[name] = cached
		s.startOutputRead(outputRequest{
			runName:      name,
			namespace:    j.Namespace,
			container:    mainContainerName(j),
			endedAttempt: lastAttempt,
		})
	}
	switch {
	case !run.Phase.IsTerminal() || cached == nil:
	case !cached.isFetched:
		// Report the end only once the output is read.
		run.Phase = orchestrator.RunRunning
		run.EndedAt = time.Time{}
	default:
		run.Output = cached.text
		if cached.missingReason != "" {
			run.Detail = strings.TrimPrefix(run.Detail+"; "+cached.missingReason, "; ")
		}
	}
	return run
}

// publishRun sends the sink a run's current state or its deletion. The caller holds runMu.
func (s *jobWatchSession) publishRun(name string) {
	if !s.snapshotDelivered {
		return
	}
	if s.kubeJobs[name] != nil {
		s.sink.RunChanged(s.runState(name))
	} else if run, ok := s.updateDeletedRun(name); ok {
		s.sink.RunChanged(run)
	} else {
		s.sink.RunDeleted(name)
	}
}

// publishJob sends the sink a job's current configuration or its deletion. The caller holds runMu.
func (s *jobWatchSession) publishJob(name string) {
	if !s.snapshotDelivered {
		return
	}
	if definition, ok := s.lookupJob(name); ok {
		s.sink.JobChanged(definition.Job)
	} else {
		s.sink.JobDeleted(name)
	}
}

func (s *jobWatchSession) putCronJob(c *batchv1.CronJob) {
	key := c.Namespace + "/" + c.Name
	s.runMu.Lock()
	defer s.runMu.Unlock()
	old := s.cronJobs[key]
	switch {
	case job.IsJob(c.Annotations):
		s.cronJobs[key] = c
		if old != nil && old.Generation == c.Generation && maps.Equal(old.Annotations, c.Annotations) {
			return // only its status changed
		}
	case old == nil:
		return
	default:
		delete(s.cronJobs, key)
	}
	s.publishJob(s.jobName(c.Namespace, c.Name))
}

func (s *jobWatchSession) removeCronJob(namespace, name string) {
	s.runMu.Lock()
	defer s.runMu.Unlock()
	if key := namespace + "/" + name; s.cronJobs[key] != nil {
		delete(s.cronJobs, key)
		s.publishJob(s.jobName(namespace, name))
	}
}

func (s *jobWatchSession) putKubeJob(j *batchv1.Job) {
	s.runMu.Lock()
	defer s.runMu.Unlock()
	s.kubeJobs[j.Name] = j
	delete(s.deletedRuns, j.Name)
	if waiter := s.jobWaiters[j.Name]; waiter != nil {
		close(waiter)
		delete(s.jobWaiters, j.Name)
	}
	s.publishRun(j.Name)
}

func (s *jobWatchSession) removeKubeJob(_, name string) {
	s.runMu.Lock()
	defer s.runMu.Unlock()
	if j := s.kubeJobs[name]; j != nil && s.snapshotDelivered {
		s.publishLastOutput(name)
		s.deletedRuns[name] = deletedRun{j.Labels[podinfo.JobNameLabel], j.Namespace, time.Now().Add(podinfo.GarbageCollectionTimeout)}
	}
	delete(s.kubeJobs, name)
	delete(s.outputs, name)
	delete(s.lastOutputs, name)
	delete(s.eventReasons, name)
	s.publishRun(name)
}

// putPod adds or updates a run's pod, or removes it if deleted is true.
func (s *jobWatchSession) putPod(pod *corev1.Pod, deleted bool) {
	s.runMu.Lock()
	defer s.runMu.Unlock()
	runName := ""
	if controller := metav1.GetControllerOfNoCopy(pod); controller != nil && controller.Kind == kindJob {
		runName = controller.Name
	}
	if deleted {
		for name, pods := range s.pods {
			if pods[pod.Name] != nil && pods[pod.Name].Namespace == pod.Namespace {
				runName = name
				break
			}
		}
		delete(s.pods[runName], pod.Name)
		if len(s.pods[runName]) == 0 {
			delete(s.pods, runName)
		}
	} else if runName != "" {
		if s.pods[runName] == nil {
			s.pods[runName] = map[string]*corev1.Pod{}
		}
		s.pods[runName][pod.Name] = pod
		delete(s.eventReasons, runName)
	}
	if s.hasRun(runName) {
		s.publishRun(runName)
	}
}

// fetchOutput reads and caches the output of an attempt, and then publishes its run.
func (s *jobWatchSession) fetchOutput(ctx context.Context, request outputRequest) {
	timeoutCtx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
	defer cancel()
	text, err := s.readOutputTail(timeoutCtx, request)
	for err != nil && !apiclient.IsForbidden(err) && !apierrors.IsNotFound(err) && notify.Sleep(timeoutCtx, apiclient.ReconnectInterval) {
		text, err = s.readOutputTail(timeoutCtx, request)
	}
	if ctx.Err() != nil {
		return
	}
	missingReason := ""
	switch {
	case apiclient.IsForbidden(err):
		missingReason = "the scaler has no permission to read its output: add to its Role " + podlog.Permission
	case apierrors.IsNotFound(err):
		missingReason = "its pod was deleted before its output was read"
	case err != nil:
		missingReason = "its output could not be read: " + err.Error()
	}
	s.runMu.Lock()
	defer s.runMu.Unlock()
	if cached := s.outputs[request.runName]; cached != nil && cached.containerID == request.ContainerID {
		cached.isFetched = true
		cached.text = text
		cached.missingReason = missingReason
		s.publishRun(request.runName)
	}
}

// pollPendingRuns periodically publishes the reasons for pending runs that appear only in Events: why a Job has no pod,
// such as a quota, a missing service account or Pod Security, and why a pod gets no containers, such as a volume.
func (s *jobWatchSession) pollPendingRuns(ctx context.Context) {
	for notify.Sleep(ctx, pendingPollInterval) {
		for name, r := range s.unexplainedRuns() {
			fetch := s.eventReader.PodWarning
			if r.Kind == kindJob {
				fetch = s.eventReader.PodCreateError
			}
			text, err := fetch(ctx, r)
			if apiclient.IsForbidden(err) && r.Kind == kindJob {
				text = `no pod was created, and the scaler has no permission to read why; add to its Role: {apiGroups: [""], ` +
					"resources: [events], verbs: [list]}"
			}
			s.runMu.Lock()
			isCurrent := s.kubeJobs[name] != nil && s.needsPod(name) == (r.Kind == kindJob)
			isResolved := err == nil && r.Kind != kindJob
			if isCurrent && (text != "" || isResolved) && s.eventReasons[name] != text {
				s.eventReasons[name] = text
				s.publishRun(name)
			}
			s.runMu.Unlock()
		}
	}
}

// unexplainedRuns returns, by run name, the Job or pod whose Events may say why the run is pending. Of the pods, it
// returns only the oldest of each job, because many may just be pulling their image.
func (s *jobWatchSession) unexplainedRuns() map[string]events.Object {
	s.runMu.Lock()
	defer s.runMu.Unlock()
	objects := map[string]events.Object{}
	hasPod := map[[2]string]bool{}
	for _, j := range slices.SortedFunc(maps.Values(s.kubeJobs), compareCreation) {
		if slices.ContainsFunc(j.Status.Conditions, isTrueCondition) || j.DeletionTimestamp != nil {
			continue
		}
		if s.needsPod(j.Name) && time.Since(s.podDueAt(j)) > pendingPollInterval {
			objects[j.Name] = events.Object{
				Namespace: j.Namespace,
				Kind:      kindJob,
				Name:      j.Name,
			}
		}
		owner := [2]string{j.Namespace, j.Labels[podinfo.JobNameLabel]}
		for _, pod := range s.pods[j.Name] {
			reason, _ := pendingReason(pod)
			isUnexplained := pod.Status.Phase == corev1.PodPending && reason == ""
			if isUnexplained && !hasPod[owner] && time.Since(pod.CreationTimestamp.Time) > podWarningDelay {
				objects[j.Name] = events.Object{
					Namespace: j.Namespace,
					Kind:      "Pod",
					Name:      pod.Name,
				}
				hasPod[owner] = true
			}
		}
	}
	return objects
}

func isTrueCondition(c batchv1.JobCondition) bool { return c.Status == corev1.ConditionTrue }

// needsPod reports whether a run has only failed pods, or none. The caller holds runMu.
func (s *jobWatchSession) needsPod(name string) bool {
	for _, pod := range s.pods[name] {
		if pod.Status.Phase != corev1.PodFailed {
			return false
		}
	}
	return true
}

// podDueAt returns when a Job that needs a pod should have one. The caller holds runMu.
func (s *jobWatchSession) podDueAt(j *batchv1.Job) time.Time {
	if last := lastEndedAttempt(j, s.pods[j.Name]); last != nil {
		return last.FinishedAt.Add(runFromJob(j, s.pods[j.Name]).MaxRetryDelay())
	}
	return j.CreationTimestamp.Time
}

func compareCreation(a, b *batchv1.Job) int {
	return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), strings.Compare(a.Name, b.Name))
}
