package jobs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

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

// session is one list-and-watch of all jobs and their runs, and the cache that it fills. A SlimFaas
// job is defined by a CronJob or by the configuration, and each run of it is a Kubernetes Job, which may make
// several attempts. The session lasts until a watch fails.
type session struct {
	catalog
	podLogs         podlog.Reader
	claims          *atomic.Pointer[podinfo.AddressClaims] // see Runner
	eventReader     events.Reader
	sink            orchestrator.RunSink
	startOutputRead func(outputRequest) // runs fetchOutput in the background

	mu                sync.Mutex                        // guards the rest, and is held while the sink is called
	snapshotDelivered bool                              // the sink has received the snapshot
	cronJobs          map[string]*batchv1.CronJob       // those that define jobs, by namespace/name
	kubeJobs          map[string]*batchv1.Job           // by run name, which is unique across namespaces
	pods              map[string]map[string]*corev1.Pod // by run name, then pod name
	deletedRuns       map[string]deletedRun             // by run name
	stoppedPods       map[string]map[stoppedPod]bool    // by run name, until its Job and its pods are gone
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

// publishSnapshot sends the sink all jobs and runs, and starts the publishing of changes.
func (s *session) publishSnapshot() {
	s.mu.Lock()
	defer s.mu.Unlock()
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
	s.snapshotDelivered = true
	s.sink.ResetRuns(jobs, runs)
}

func (s *session) stopPublishing() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.snapshotDelivered = false
}

// runState returns the state of a run, with its output if it has ended. It starts reading the output of a
// newly ended attempt. The caller holds mu.
func (s *session) runState(name string) orchestrator.Run {
	j := s.kubeJobs[name]
	// The pods of a deleted Job with this name may still be stopping. They are among the prior attempts.
	pods := maps.Clone(s.pods[name])
	maps.DeleteFunc(pods, func(_ string, pod *corev1.Pod) bool {
		owner := metav1.GetControllerOfNoCopy(pod)
		return owner != nil && owner.UID != j.UID
	})
	run := runFromJob(j, pods)
	s.confirmSuccess(&run, j, pods)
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
		run.Interrupted = false
		run.EndedAt = time.Time{}
	default:
		run.Output = cached.text
		if cached.missingReason != "" {
			run.Detail = strings.TrimPrefix(run.Detail+"; "+cached.missingReason, "; ")
		}
	}
	return run
}

// publishRun sends the sink a run's current state or its deletion. The caller holds mu.
func (s *session) publishRun(name string) {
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

// publishJob sends the sink a job's current configuration or its deletion. The caller holds mu.
func (s *session) publishJob(name string) {
	if !s.snapshotDelivered {
		return
	}
	if definition, ok := s.lookupJob(name); ok {
		s.sink.JobChanged(definition.Job)
	} else {
		s.sink.JobDeleted(name)
	}
}

func (s *session) putCronJob(c *batchv1.CronJob) {
	key := c.Namespace + "/" + c.Name
	s.mu.Lock()
	defer s.mu.Unlock()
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

func (s *session) removeCronJob(namespace, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if key := namespace + "/" + name; s.cronJobs[key] != nil {
		delete(s.cronJobs, key)
		s.publishJob(s.jobName(namespace, name))
	}
}

func (s *session) putKubeJob(j *batchv1.Job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kubeJobs[j.Name] = j
	delete(s.deletedRuns, j.Name)
	if waiter := s.jobWaiters[j.Name]; waiter != nil {
		close(waiter)
		delete(s.jobWaiters, j.Name)
	}
	s.publishRun(j.Name)
}

func (s *session) removeKubeJob(_, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if j := s.kubeJobs[name]; j != nil && s.snapshotDelivered {
		s.publishLastOutput(name)
		s.deletedRuns[name] = deletedRun{
			job:        j.Labels[podinfo.JobNameLabel],
			namespace:  j.Namespace,
			orphanedAt: time.Now().Add(podinfo.GarbageCollectionTimeout),
		}
	}
	delete(s.kubeJobs, name)
	delete(s.stoppedPods, name)
	delete(s.outputs, name)
	delete(s.lastOutputs, name)
	delete(s.eventReasons, name)
	s.publishRun(name)
}

// putPod adds or updates a run's pod, or removes it if deleted is true.
func (s *session) putPod(pod *corev1.Pod, deleted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	runName := ""
	if controller := metav1.GetControllerOfNoCopy(pod); controller != nil && controller.Kind == kindJob {
		runName = controller.Name
		s.trackStop(runName, controller.UID, pod)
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
		if s.kubeJobs[runName] == nil && s.snapshotDelivered {
			delete(s.stoppedPods, runName)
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
func (s *session) fetchOutput(ctx context.Context, request outputRequest) {
	timeoutCtx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
	defer cancel()
	text, err := s.readOutputTail(timeoutCtx, request)
	for err != nil && !apiclient.IsForbidden(err) && !apierrors.IsNotFound(err) &&
		notify.Sleep(timeoutCtx, apiclient.ReconnectInterval) {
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
	s.mu.Lock()
	defer s.mu.Unlock()
	if cached := s.outputs[request.runName]; cached != nil && cached.containerID == request.ContainerID {
		cached.isFetched = true
		cached.text = text
		cached.missingReason = missingReason
		s.publishRun(request.runName)
	}
}

// pollPendingRuns periodically publishes the reasons for pending runs that appear only in Events: why a Job has no pod,
// such as a quota, a missing service account or Pod Security, and why a pod gets no containers, such as a volume.
func (s *session) pollPendingRuns(ctx context.Context) {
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
			s.mu.Lock()
			isCurrent := s.kubeJobs[name] != nil && s.needsPod(name) == (r.Kind == kindJob)
			isResolved := err == nil && r.Kind != kindJob
			if isCurrent && (text != "" || isResolved) && s.eventReasons[name] != text {
				s.eventReasons[name] = text
				s.publishRun(name)
			}
			s.mu.Unlock()
		}
	}
}

// unexplainedRuns returns, by run name, the Job or pod whose Events may say why the run is pending. Of the pods, it
// returns only the oldest of each job, because many may just be pulling their image.
func (s *session) unexplainedRuns() map[string]events.Object {
	s.mu.Lock()
	defer s.mu.Unlock()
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

// needsPod reports whether a run has only failed pods, or none. The caller holds mu.
func (s *session) needsPod(name string) bool {
	for _, pod := range s.pods[name] {
		if pod.Status.Phase != corev1.PodFailed {
			return false
		}
	}
	return true
}

// podDueAt returns when a Job that needs a pod should have one. The caller holds mu.
func (s *session) podDueAt(j *batchv1.Job) time.Time {
	if last := lastEndedAttempt(j, s.pods[j.Name]); last != nil {
		return last.FinishedAt.Add(runFromJob(j, s.pods[j.Name]).MaxRetryDelay())
	}
	return j.CreationTimestamp.Time
}

func compareCreation(a, b *batchv1.Job) int {
	return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), strings.Compare(a.Name, b.Name))
}

// republishRuns publishes the named runs again, or all runs if none is named.
func (s *session) republishRuns(names ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.snapshotDelivered {
		return
	}
	for name := range s.pods {
		if s.hasRun(name) && (len(names) == 0 || slices.Contains(names, name)) {
			s.publishRun(name)
		}
	}
}

// podsOfRun returns a run's pods, sorted by name. A stopping pod and its replacement may run at the same time. The
// caller holds mu.
func (s *session) podsOfRun(namespace, name string) (pods []*corev1.Pod) {
	for _, podName := range slices.Sorted(maps.Keys(s.pods[name])) {
		if pod := s.pods[name][podName]; pod.Namespace == namespace {
			pods = append(pods, pod)
		}
	}
	return pods
}

var errNotListed = fmt.Errorf("%w: the jobs are not listed yet", orchestrator.ErrUnreachable)

// definitionOf returns the cached definition of a job.
func (s *session) definitionOf(name string) (jobDefinition, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.snapshotDelivered {
		return jobDefinition{}, errNotListed
	}
	definition, ok := s.lookupJob(name)
	if !ok {
		return jobDefinition{}, fmt.Errorf("%w: there is no job %s", orchestrator.ErrNotFound, name)
	}
	return definition, nil
}

// lookupRun returns the cached Job of a run and its pods.
func (s *session) lookupRun(name string) (*batchv1.Job, map[string]*corev1.Pod, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.snapshotDelivered {
		return nil, nil, errNotListed
	}
	j := s.kubeJobs[name]
	if j == nil {
		return nil, nil, fmt.Errorf("%w: job run not found", orchestrator.ErrNotFound)
	}
	return j, maps.Clone(s.pods[name]), nil
}

// waitForJobInCache waits briefly until the watch delivers a newly created Job. Until then the run would
// appear to be missing, and the caller would start it again.
func (s *session) waitForJobInCache(ctx context.Context, name string) {
	s.mu.Lock()
	if s.kubeJobs[name] != nil {
		s.mu.Unlock()
		return
	}
	jobSeen := make(chan struct{})
	s.jobWaiters[name] = jobSeen
	s.mu.Unlock()
	timer := time.NewTimer(jobCacheTimeout)
	defer timer.Stop()
	select {
	case <-jobSeen:
	case <-timer.C:
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.jobWaiters[name] == jobSeen {
		delete(s.jobWaiters, name)
	}
}
