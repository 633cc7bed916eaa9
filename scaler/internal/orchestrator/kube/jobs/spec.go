package jobs

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
)

// Labels on the Jobs that the scaler creates, and on their pods.
const (
	// labelInstallation holds the namespace of the SlimFaas installation that owns a run, so that other installations
	// in the cluster ignore it.
	labelInstallation = "slimfaas.io/runs-of"
	labelRunID        = "slimfaas.io/run" // the run's id in the queue
	// labelFailsIfStopped marks a Job whose success does not count if its pod was evicted or deleted before it exited.
	labelFailsIfStopped = "slimfaas.io/fails-if-stopped"
)

// extraJobTTL is added to a Job's ttlSecondsAfterFinished. The scaler normally deletes a finished Job itself, so
// Kubernetes does so only as a fallback, and a scaler that was down for less than extraJobTTL still finds the Job's
// result. A Job has its run's name, so a new leader finds it too.
const extraJobTTL = time.Hour

// configurationFromCronJob reads a job's configuration from a CronJob's template and annotations. The
// CronJob's own schedule is ignored.
func configurationFromCronJob(c *batchv1.CronJob) (configuration job.Configuration, problems []string) {
	if c.Spec.Suspend == nil || !*c.Spec.Suspend {
		problems = append(problems,
			"the CronJob is not suspended, so Kubernetes also runs it on its own schedule: set suspend: true, "+
				"and copy the schedule to SlimFaas/Schedules to keep it")
	}
	template := &c.Spec.JobTemplate.Spec
	base := job.Configuration{
		BackoffLimit:            intPointer(template.BackoffLimit),
		TtlSecondsAfterFinished: intPointer(template.TTLSecondsAfterFinished),
		RestartPolicy:           job.RestartPolicy(template.Template.Spec.RestartPolicy),
		Source:                  job.SourceCronJob,
	}
	// A deadline outside the supported range stays in the template, so it still applies to runs.
	if deadline := template.ActiveDeadlineSeconds; deadline != nil && *deadline > 0 &&
		*deadline <= job.MaxActiveDeadlineSeconds {
		base.ActiveDeadlineSeconds = new(int(*deadline))
	}
	if len(template.Template.Spec.Containers) > 0 { // the API server guarantees this
		mainContainer := &template.Template.Spec.Containers[0]
		base.Image, base.Resources = mainContainer.Image, resourcesFromKube(mainContainer.Resources)
		if own := template.Template.Spec.Resources; base.Resources == nil && own != nil && resourcesFromKube(*own) != nil {
			base.Resources = &job.Resources{} // the pod has its own, so the container gets no defaults
		}
		if len(mainContainer.Command) == 0 {
			base.Entrypoint = job.EntrypointUnknown
			base.ArgsChooseProgram = len(mainContainer.Args) > 0
		}
		for i := range mainContainer.Env {
			base.Environments = append(base.Environments, variableFromKube(&mainContainer.Env[i]))
		}
	}
	problems = append(problems, job.Warnings(c.Annotations)...)
	configuration, errs := base.WithAnnotations(c.Annotations)
	for _, err := range errs {
		problems = append(problems, err.Error())
	}
	return configuration, problems
}

func intPointer(n *int32) *int {
	if n == nil {
		return nil
	}
	return new(int(*n))
}

func resourcesFromKube(r corev1.ResourceRequirements) *job.Resources {
	if len(r.Requests) == 0 && len(r.Limits) == 0 {
		return nil
	}
	toStrings := func(list corev1.ResourceList) map[string]string {
		quantities := map[string]string{}
		for name, amount := range list {
			quantities[string(name)] = amount.String()
		}
		return quantities
	}
	return &job.Resources{Requests: toStrings(r.Requests), Limits: toStrings(r.Limits)}
}

func variableFromKube(e *corev1.EnvVar) job.Variable {
	v := job.Variable{Name: e.Name, Value: e.Value}
	switch source := e.ValueFrom; {
	case source == nil:
	case source.SecretKeyRef != nil:
		v.SecretRef = &job.KeyRef{Name: source.SecretKeyRef.Name, Key: source.SecretKeyRef.Key}
	case source.ConfigMapKeyRef != nil:
		v.ConfigMapRef = &job.KeyRef{Name: source.ConfigMapKeyRef.Name, Key: source.ConfigMapKeyRef.Key}
	case source.FieldRef != nil:
		v.FieldRef = &job.FieldRef{FieldPath: source.FieldRef.FieldPath}
	case source.ResourceFieldRef != nil:
		v.ResourceFieldRef = &job.ResourceFieldRef{
			ContainerName: source.ResourceFieldRef.ContainerName,
			Resource:      source.ResourceFieldRef.Resource,
			Divisor:       source.ResourceFieldRef.Divisor.String(),
		}
	}
	return v
}

// templateFromConfiguration builds the template for a configured job that has no CronJob.
func templateFromConfiguration(name string, c job.Configuration) (*batchv1.JobTemplateSpec, error) {
	mainContainer := corev1.Container{Name: strings.Trim(strings.ReplaceAll(name, "_", "-"), "-"), Image: c.Image}
	for _, variable := range c.Environments {
		env, err := variableToKube(variable)
		if err != nil {
			return nil, err
		}
		mainContainer.Env = append(mainContainer.Env, env)
	}
	return &batchv1.JobTemplateSpec{
		Spec: batchv1.JobSpec{
			Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{Containers: []corev1.Container{mainContainer}}},
		},
	}, nil
}

// buildJob returns the Kubernetes Job for a run: the template with the request's overrides applied.
func buildJob(
	template *batchv1.JobTemplateSpec, c job.Configuration, request orchestrator.RunRequest, ownNamespace string,
) (*batchv1.Job, error) {
	t := template.DeepCopy()
	run := request.Spec
	t.Labels, t.Spec.Template.Labels = withRunLabels(t.Labels, request,
		ownNamespace), withRunLabels(t.Spec.Template.Labels, request, ownNamespace)
	kubeJob := &batchv1.Job{
		// The Job has no owner, so that deleting or replacing its CronJob ends no run.
		ObjectMeta: metav1.ObjectMeta{
			Name:        request.Name,
			Labels:      t.Labels,
			Annotations: withArgoCDAnnotations(t.Annotations),
		},
		Spec: t.Spec,
	}
	kubeJob.Spec.Selector = nil
	kubeJob.Spec.ManualSelector = nil
	kubeJob.Spec.Suspend = nil
	// BackoffLimit was validated against job.MaxBackoffLimit, so it fits in an int32.
	kubeJob.Spec.BackoffLimit = new(int32(run.BackoffLimit))
	// The TTL was validated against job.MaxTTLSeconds, so the sum fits in an int32.
	kubeJob.Spec.TTLSecondsAfterFinished = new(int32(run.TtlSecondsAfterFinished + int(extraJobTTL.Seconds())))
	if kubeJob.Spec.PodReplacementPolicy == nil {
		// With the default of Kubernetes, two pods could overlap. With this policy, it takes a stopped pod's 0 for success.
		kubeJob.Spec.PodReplacementPolicy = new(batchv1.Failed)
		kubeJob.Labels[labelFailsIfStopped] = "true"
	}
	if deadline := c.Deadline(run); deadline > 0 {
		kubeJob.Spec.ActiveDeadlineSeconds = new(int64(deadline / time.Second))
	}
	pod := &kubeJob.Spec.Template.Spec
	pod.RestartPolicy = corev1.RestartPolicy(run.RestartPolicy)
	if len(pod.Containers) == 0 {
		return nil, fmt.Errorf("%w: its pod template has no container", orchestrator.ErrRefused)
	}
	mainContainer := &pod.Containers[0]
	mainContainer.Image = cmp.Or(run.Image, mainContainer.Image)
	if mainContainer.Image == "" {
		return nil, fmt.Errorf("%w: neither the job's configuration nor the request names an image", orchestrator.ErrRefused)
	}
	if len(run.Args) > 0 {
		mainContainer.Args = nil
		for _, arg := range run.Args {
			mainContainer.Args = append(mainContainer.Args, escapeVariableRefs(arg))
		}
	}
	for _, variable := range run.Environments {
		env, err := variableToKube(variable)
		if err != nil {
			return nil, err
		}
		env.Value = escapeVariableRefs(env.Value)
		if i := slices.IndexFunc(mainContainer.Env, func(e corev1.EnvVar) bool { return e.Name == env.Name }); i >= 0 {
			mainContainer.Env[i] = env
		} else {
			mainContainer.Env = append(mainContainer.Env, env)
		}
	}
	resources := run.Resources
	if resources == nil {
		resources = c.Resources
	}
	if resources != nil {
		var err error
		mainContainer.Resources.Requests, err = parseQuantities(resources.Requests)
		if err != nil {
			return nil, err
		}
		mainContainer.Resources.Limits, err = parseQuantities(resources.Limits)
		if err != nil {
			return nil, err
		}
	}
	return kubeJob, nil
}

func withRunLabels(labels map[string]string, request orchestrator.RunRequest, ownNamespace string) map[string]string {
	merged := maps.Clone(labels)
	if merged == nil {
		merged = map[string]string{}
	}
	merged[labelInstallation] = ownNamespace
	merged[podinfo.JobNameLabel] = job.ShortName(request.Job)
	merged[labelRunID] = request.ID
	return merged
}

// escapeVariableRefs escapes text so that Kubernetes does not expand $(NAME) in it, which could leak a
// secret.
func escapeVariableRefs(text string) string { return strings.ReplaceAll(text, "$", "$$") }

func variableToKube(v job.Variable) (corev1.EnvVar, error) {
	e := corev1.EnvVar{Name: v.Name, Value: v.Value}
	switch {
	case v.SecretRef != nil:
		e.ValueFrom = &corev1.EnvVarSource{
			SecretKeyRef: &corev1.SecretKeySelector{
				LocalObjectReference: corev1.LocalObjectReference{Name: v.SecretRef.Name},
				Key:                  v.SecretRef.Key,
			},
		}
	case v.ConfigMapRef != nil:
		e.ValueFrom = &corev1.EnvVarSource{
			ConfigMapKeyRef: &corev1.ConfigMapKeySelector{
				LocalObjectReference: corev1.LocalObjectReference{Name: v.ConfigMapRef.Name},
				Key:                  v.ConfigMapRef.Key,
			},
		}
	case v.FieldRef != nil:
		e.ValueFrom = &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: v.FieldRef.FieldPath}}
	case v.ResourceFieldRef != nil:
		divisor, err := quantity.ParseQuantity(cmp.Or(v.ResourceFieldRef.Divisor, "0"))
		if err != nil {
			return e, fmt.Errorf("%w: the divisor %q of variable %s is not a valid quantity",
				orchestrator.ErrRefused, v.ResourceFieldRef.Divisor, v.Name)
		}
		e.ValueFrom = &corev1.EnvVarSource{ResourceFieldRef: &corev1.ResourceFieldSelector{
			ContainerName: v.ResourceFieldRef.ContainerName,
			Resource:      v.ResourceFieldRef.Resource,
			Divisor:       divisor,
		}}
	}
	return e, nil
}

func parseQuantities(quantities map[string]string) (corev1.ResourceList, error) {
	list := corev1.ResourceList{}
	for name, text := range quantities {
		parsed, err := quantity.ParseQuantity(text)
		if err != nil {
			return nil, fmt.Errorf("%w: %s %q is not a valid quantity", orchestrator.ErrRefused, name, text)
		}
		list[corev1.ResourceName(name)] = parsed
	}
	return list, nil
}

// endedAttempt is one terminated execution of a pod's main container.
type endedAttempt struct {
	podName             string
	isPreviousContainer bool              // the container has restarted since, so its log is the "previous" one
	memoryLimit         quantity.Quantity // zero if the Job sets none
	hasPodFailed        bool
	corev1.ContainerStateTerminated
}

// mainContainerName returns the name of the first container in a Job's template. The pods' own order is not
// used, because a webhook may have injected a container before it.
func mainContainerName(j *batchv1.Job) string {
	if len(j.Spec.Template.Spec.Containers) == 0 {
		return ""
	}
	return j.Spec.Template.Spec.Containers[0].Name
}

// mainContainerLimits returns the resource limits of the first container in a Job's template.
func mainContainerLimits(j *batchv1.Job) corev1.ResourceList {
	if len(j.Spec.Template.Spec.Containers) == 0 {
		return nil
	}
	return j.Spec.Template.Spec.Containers[0].Resources.Limits
}

// lastEndedAttempt returns the attempt of a run that terminated last, or nil if none has.
func lastEndedAttempt(j *batchv1.Job, pods map[string]*corev1.Pod) (lastAttempt *endedAttempt) {
	for _, pod := range pods {
		status := podinfo.ContainerStatus(pod, &corev1.Container{Name: mainContainerName(j)})
		if status == nil {
			continue
		}
		attempt := &endedAttempt{
			podName:      pod.Name,
			memoryLimit:  mainContainerLimits(j)[corev1.ResourceMemory],
			hasPodFailed: pod.Status.Phase == corev1.PodFailed,
		}
		switch {
		case status.State.Terminated != nil:
			attempt.ContainerStateTerminated = *status.State.Terminated
		case status.LastTerminationState.Terminated != nil:
			attempt.ContainerStateTerminated = *status.LastTerminationState.Terminated
			attempt.isPreviousContainer = status.State.Running != nil
		default:
			continue
		}
		if lastAttempt == nil || lastAttempt.FinishedAt.Before(&attempt.FinishedAt) ||
			(lastAttempt.FinishedAt.Equal(&attempt.FinishedAt) &&
				lastAttempt.podName < attempt.podName) {
			lastAttempt = attempt
		}
	}
	return lastAttempt
}

// runFromJob derives the state of a run from its Job and pods. It does not set Output.
func runFromJob(j *batchv1.Job, pods map[string]*corev1.Pod) orchestrator.Run {
	run := orchestrator.Run{Name: j.Name, ID: j.Labels[labelRunID], Job: j.Labels[podinfo.JobNameLabel]}
	var anyRunning, anyRestarted bool
	for _, name := range slices.Sorted(maps.Keys(pods)) {
		pod := pods[name]
		status := podinfo.ContainerStatus(pod, &corev1.Container{Name: mainContainerName(j)})
		terminated := hasTerminated(pod)
		if !terminated && pod.DeletionTimestamp != nil {
			run.StopDeadline = pod.DeletionTimestamp.Time
		}
		if !pod.Spec.HostNetwork && !terminated { // a pod on the host network shares its address
			run.Host = cmp.Or(podinfo.Address(pod), run.Host)
			// The kubelet reports the address up to a second after the program has started.
			run.AddressPending = run.Host == "" && podinfo.IsScheduled(pod)
		}
		attempts := 0
		if status != nil {
			attempts = int(status.RestartCount)
			startedAt := time.Time{}
			if state := status.State; state.Running != nil {
				startedAt = state.Running.StartedAt.Time
				anyRunning = true
			} else if state.Terminated != nil {
				startedAt = state.Terminated.StartedAt.Time
			}
			if !startedAt.IsZero() || status.State.Terminated != nil || status.LastTerminationState.Terminated != nil {
				attempts++
			}
			if !startedAt.IsZero() && (run.StartedAt.IsZero() || startedAt.Before(run.StartedAt)) {
				run.StartedAt = startedAt
			}
			anyRestarted = anyRestarted || status.RestartCount > 0
		}
		if terminated {
			attempts = max(attempts, 1) // evicted before it started, or the node was lost
		} else if detail, isImageError := pendingReason(pod); detail != "" && run.Detail == "" && !isBackingOff(status) {
			run.Detail = detail
			run.ImageUnavailable = isImageError
		}
		run.IsInitializing = run.IsInitializing || isInitializing(pod, status)
		run.Attempts += attempts
	}
	run.Attempts = max(run.Attempts, int(j.Status.Failed+j.Status.Succeeded)) // pods may have been deleted
	// Deleting a Job also ends a pod that never started, such as one without its image.
	hasLostAttempt := run.StartedAt.IsZero() && run.Attempts > 0 && j.DeletionTimestamp == nil
	if (anyRestarted || hasLostAttempt) && j.Status.StartTime != nil {
		run.StartedAt = j.Status.StartTime.Time // the first attempt's own start time is lost
	}
	lastAttempt := lastEndedAttempt(j, pods)
	if lastAttempt != nil {
		run.ExitCode = int(lastAttempt.ExitCode)
	}
	run.ImageUnavailable = run.ImageUnavailable && run.Attempts == 0
	switch success, failure := trueJobCondition(j, batchv1.JobComplete), trueJobCondition(j, batchv1.JobFailed); {
	case success != nil:
		run.Phase = orchestrator.RunSucceeded
		run.Detail = ""
		run.EndedAt = success.LastTransitionTime.Time
		run.Host = ""
		if j.Status.CompletionTime != nil {
			run.EndedAt = j.Status.CompletionTime.Time
		}
	case failure != nil:
		run.Phase, run.Detail, run.EndedAt, run.Host = orchestrator.RunFailed, describeFailure(failure, lastAttempt,
			pods), failure.LastTransitionTime.Time, ""
	case j.DeletionTimestamp != nil: // it counts against the job's parallelism until its pods have terminated
		run.Phase = orchestrator.RunRunning
		run.Detail = "it is being stopped"
		run.ImageUnavailable = false
	// An exit with 0 counts only once the Job is complete, because the pod may yet fail and be replaced.
	case anyRunning, lastAttempt != nil && lastAttempt.ExitCode == 0 && !lastAttempt.hasPodFailed:
		run.Phase = orchestrator.RunRunning
		run.Detail = ""
	case trueJobCondition(j, batchv1.JobFailureTarget) != nil: // JobFailed follows once its pods have terminated
		run.Phase = orchestrator.RunRunning
		run.Detail = "it has failed, and its pods are terminating"
	case trueJobCondition(j, batchv1.JobSuspended) != nil:
		run.Detail = "its Job is suspended (spec.suspend), for example by a queue manager"
	case run.Attempts > 0:
		run.Phase = orchestrator.RunRetrying
		if lastAttempt != nil {
			exit := fmt.Sprintf("%s; attempt %d, will be retried", describeExit(lastAttempt), run.Attempts)
			run.Detail = strings.TrimSuffix(exit+"; "+run.Detail, "; ")
		}
	}
	return run
}

func hasTerminated(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodFailed || pod.Status.Phase == corev1.PodSucceeded
}

// isBackingOff reports whether a container waits only for the delay after its last exit. status may be nil.
func isBackingOff(status *corev1.ContainerStatus) bool {
	return status != nil && status.State.Waiting != nil && status.State.Waiting.Reason == "CrashLoopBackOff"
}

// isInitializing reports whether the main container waits for an init container that is on its first attempt.
func isInitializing(pod *corev1.Pod, main *corev1.ContainerStatus) bool {
	if main == nil || main.State.Waiting == nil || main.State.Waiting.Reason != "PodInitializing" {
		return false
	}
	// They start in order, and sidecars keep running, so only the last one that has started tells.
	for _, status := range slices.Backward(pod.Status.InitContainerStatuses) {
		if status.State.Waiting == nil || status.RestartCount > 0 {
			return status.State.Running != nil && status.RestartCount == 0 && podinfo.StuckContainer(pod) == nil
		}
	}
	return false
}

func trueJobCondition(j *batchv1.Job, kind batchv1.JobConditionType) *batchv1.JobCondition {
	for i := range j.Status.Conditions {
		if c := &j.Status.Conditions[i]; c.Type == kind && c.Status == corev1.ConditionTrue {
			return c
		}
	}
	return nil
}

// pendingReason returns what keeps a pod from running, or "", and whether the cause is an unavailable image.
func pendingReason(pod *corev1.Pod) (detail string, isImageError bool) {
	for _, statuses := range [][]corev1.ContainerStatus{pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses} {
		for i := range statuses {
			waiting := statuses[i].State.Waiting
			if waiting != nil && slices.Contains(podinfo.ImageErrorReasons, waiting.Reason) {
				isImageError = true
			}
		}
	}
	detail = podinfo.StuckReason(pod)
	if detail != "" {
		return detail, isImageError
	}
	scheduled := podinfo.Condition(pod, corev1.PodScheduled)
	if scheduled != nil && scheduled.Status == corev1.ConditionFalse {
		return scheduled.Reason + ": " + scheduled.Message, false
	}
	return "", false
}

// describeFailure explains why a run failed, including how its last attempt ended.
func describeFailure(failure *batchv1.JobCondition, lastAttempt *endedAttempt, pods map[string]*corev1.Pod) string {
	var reasons []string
	switch failure.Reason {
	case batchv1.JobReasonBackoffLimitExceeded: // evident from the run's attempt count
	case batchv1.JobReasonDeadlineExceeded:
		reasons = append(reasons, job.ReasonDeadlineExceeded)
	default:
		reasons = append(reasons, cmp.Or(failure.Message, failure.Reason))
	}
	if lastAttempt != nil {
		reasons = append(reasons, describeExit(lastAttempt))
	} else {
		for _, name := range slices.Sorted(maps.Keys(pods)) {
			if pod := pods[name]; pod.Status.Reason != "" || pod.Status.Message != "" {
				reasons = append(reasons, strings.TrimPrefix(pod.Status.Reason+": "+pod.Status.Message, ": "))
				break
			}
		}
	}
	if len(reasons) == 0 {
		return cmp.Or(failure.Message, failure.Reason)
	}
	return strings.Join(reasons, "; ")
}

// describeExit describes how an attempt ended, in the same words as SlimFaas uses for local processes.
func describeExit(e *endedAttempt) string {
	text := fmt.Sprintf("exit status %d", e.ExitCode)
	switch {
	case e.Reason == "OOMKilled":
		text = "killed for exceeding its memory limit (OOMKilled)" + describeMemoryLimit(e.memoryLimit)
	case e.Signal > 0:
		text = "killed by signal: " + syscall.Signal(e.Signal).String()
	case e.ExitCode > 128 && e.ExitCode <= 128+31:
		text += " (signal: " + syscall.Signal(e.ExitCode-128).String() + ")"
	}
	if e.Message != "" {
		text += ": " + strings.ToValidUTF8(truncate.Bytes(e.Message, podinfo.MaxDetailBytes), "")
	}
	return text
}

func describeMemoryLimit(limit quantity.Quantity) string {
	if limit.IsZero() {
		return ""
	}
	text := ": the limit is " + limit.String()
	if limit.String() == job.DefaultMemory {
		text += ", SlimFaas' default for a job without resources"
	}
	return text + "; raise the job's resources.limits.memory"
}

// TrimCronJob and trimJob are informer transforms that drop the fields the driver does not read.
func TrimCronJob(object any) (any, error) {
	if c, ok := object.(*batchv1.CronJob); ok {
		c.Status = batchv1.CronJobStatus{}
		if !job.IsJob(c.Annotations) {
			c.Spec = batchv1.CronJobSpec{}
		}
		c.Annotations = apiclient.RelevantAnnotations(c.Annotations, nil)
	}
	return apiclient.TrimMeta(object)
}

func trimJob(object any) (any, error) {
	if j, ok := object.(*batchv1.Job); ok {
		mainContainer := corev1.Container{
			Name:      mainContainerName(j),
			Resources: corev1.ResourceRequirements{Limits: mainContainerLimits(j)},
		}
		j.Spec = batchv1.JobSpec{
			Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{Containers: []corev1.Container{mainContainer}}},
		}
		j.Annotations = nil
	}
	return apiclient.TrimMeta(object)
}
