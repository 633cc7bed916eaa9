package kube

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
	"github.com/slimfaas/slimfaas/shared/job"
)

// Labels of the Jobs that the scaler makes, and of their pods.
const (
	// labelRunsOf names the installation that a run belongs to, by its namespace: another one of the same cluster leaves it alone.
	labelRunsOf = "slimfaas.io/runs-of"
	labelJob    = "slimfaas.io/job"
	labelRun    = "slimfaas.io/run" // the run's id in the queue
)

// leftFor is how long after its time Kubernetes removes a Job that no scaler has removed: until then one that was away learns the result.
const leftFor = time.Hour

// configurationOf reads a job from a CronJob, which is there for its pod template and its annotations. Its own schedule is none of ours.
func configurationOf(c *batchv1.CronJob) (configuration job.Configuration, problems []string) {
	if c.Spec.Suspend == nil || !*c.Spec.Suspend {
		problems = append(problems, "the CronJob is not suspended, so Kubernetes runs it by its own schedule, too: write suspend: true")
	}
	template := &c.Spec.JobTemplate.Spec
	base := job.Configuration{
		BackoffLimit: number(template.BackoffLimit), TtlSecondsAfterFinished: number(template.TTLSecondsAfterFinished),
		RestartPolicy: job.RestartPolicy(template.Template.Spec.RestartPolicy),
	}
	// A limit that is no number for us stays in the template, from which runs have it, too.
	if most := template.ActiveDeadlineSeconds; most != nil && *most > 0 && *most <= job.MaxActiveDeadline {
		base.ActiveDeadlineSeconds = new(int(*most))
	}
	if len(template.Template.Spec.Containers) > 0 { // always, on an API server
		main := &template.Template.Spec.Containers[0]
		base.Image, base.Resources = main.Image, resourcesOf(main.Resources)
		for i := range main.Env {
			base.Environments = append(base.Environments, variableOf(&main.Env[i]))
		}
	}
	problems = append(problems, job.Warnings(c.Annotations)...)
	configuration, faults := base.With(c.Annotations)
	for _, fault := range faults {
		problems = append(problems, fault.Error())
	}
	return configuration, problems
}

func number(n *int32) *int {
	if n == nil {
		return nil
	}
	return new(int(*n))
}

func resourcesOf(r corev1.ResourceRequirements) *job.Resources {
	if len(r.Requests) == 0 && len(r.Limits) == 0 {
		return nil
	}
	texts := func(list corev1.ResourceList) map[string]string {
		all := map[string]string{}
		for name, amount := range list {
			all[string(name)] = amount.String()
		}
		return all
	}
	return &job.Resources{Requests: texts(r.Requests), Limits: texts(r.Limits)}
}

func variableOf(e *corev1.EnvVar) job.Variable {
	v := job.Variable{Name: e.Name, Value: e.Value}
	switch from := e.ValueFrom; {
	case from == nil:
	case from.SecretKeyRef != nil:
		v.SecretRef = &job.KeyRef{Name: from.SecretKeyRef.Name, Key: from.SecretKeyRef.Key}
	case from.ConfigMapKeyRef != nil:
		v.ConfigMapRef = &job.KeyRef{Name: from.ConfigMapKeyRef.Name, Key: from.ConfigMapKeyRef.Key}
	case from.FieldRef != nil:
		v.FieldRef = &job.FieldRef{FieldPath: from.FieldRef.FieldPath}
	case from.ResourceFieldRef != nil:
		v.ResourceFieldRef = &job.ResourceFieldRef{
			ContainerName: from.ResourceFieldRef.ContainerName, Resource: from.ResourceFieldRef.Resource, Divisor: from.ResourceFieldRef.Divisor.String(),
		}
	}
	return v
}

// templateOf is the template of a job that has a configuration and no CronJob.
func templateOf(name string, c job.Configuration) (*batchv1.JobTemplateSpec, error) {
	main := corev1.Container{Name: strings.Trim(strings.ReplaceAll(name, "_", "-"), "-"), Image: c.Image}
	for _, variable := range c.Environments {
		one, err := envOf(variable)
		if err != nil {
			return nil, err
		}
		main.Env = append(main.Env, one)
	}
	return &batchv1.JobTemplateSpec{Spec: batchv1.JobSpec{Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{Containers: []corev1.Container{main}}}}}, nil
}

// jobOf is the Job of a run: the template with what the run asks for.
func jobOf(template *batchv1.JobTemplateSpec, c job.Configuration, request orchestrator.RunRequest, own string) (*batchv1.Job, error) {
	t := template.DeepCopy()
	what := request.Run
	t.Labels, t.Spec.Template.Labels = labelled(t.Labels, request, own), labelled(t.Spec.Template.Labels, request, own)
	made := &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Name: request.Name, Labels: t.Labels, Annotations: t.Annotations}, Spec: t.Spec}
	made.Spec.Selector, made.Spec.ManualSelector, made.Spec.Suspend = nil, nil, nil
	made.Spec.BackoffLimit = new(int32(what.BackoffLimit))                                                //nolint:gosec // at most job.MaxBackoffLimit
	made.Spec.TTLSecondsAfterFinished = new(int32(what.TtlSecondsAfterFinished + int(leftFor.Seconds()))) //nolint:gosec // at most job.MaxTTL and an hour
	made.Spec.PodReplacementPolicy = new(batchv1.Failed)                                                  // never two pods at the same time
	if most := c.Deadline(what); most > 0 {
		made.Spec.ActiveDeadlineSeconds = new(int64(most / time.Second))
	}
	pod := &made.Spec.Template.Spec
	pod.RestartPolicy = corev1.RestartPolicy(what.RestartPolicy)
	if len(pod.Containers) == 0 {
		return nil, fmt.Errorf("%w: its pod template has no container", orchestrator.ErrRefused)
	}
	main := &pod.Containers[0]
	main.Image = cmp.Or(what.Image, main.Image)
	if main.Image == "" {
		return nil, fmt.Errorf("%w: neither the job's configuration nor the request names an image", orchestrator.ErrRefused)
	}
	if len(what.Args) > 0 {
		main.Args = nil
		for _, arg := range what.Args {
			main.Args = append(main.Args, literal(arg))
		}
	}
	for _, variable := range what.Environments {
		one, err := envOf(variable)
		if err != nil {
			return nil, err
		}
		one.Value = literal(one.Value)
		if at := slices.IndexFunc(main.Env, func(e corev1.EnvVar) bool { return e.Name == one.Name }); at >= 0 {
			main.Env[at] = one
		} else {
			main.Env = append(main.Env, one)
		}
	}
	wanted := what.Resources
	if wanted == nil {
		wanted = c.Resources
	}
	if wanted != nil {
		var err error
		if main.Resources.Requests, err = quantities(wanted.Requests); err != nil {
			return nil, err
		}
		if main.Resources.Limits, err = quantities(wanted.Limits); err != nil {
			return nil, err
		}
	}
	return made, nil
}

func labelled(labels map[string]string, request orchestrator.RunRequest, own string) map[string]string {
	all := maps.Clone(labels)
	if all == nil {
		all = map[string]string{}
	}
	all[labelRunsOf], all[labelJob], all[labelRun] = own, request.Job, request.ID
	return all
}

// literal is a text that Kubernetes hands on as it is. It would put the value of a variable, perhaps a secret one, in the place of $(NAME).
func literal(text string) string { return strings.ReplaceAll(text, "$", "$$") }

func envOf(v job.Variable) (corev1.EnvVar, error) {
	e := corev1.EnvVar{Name: v.Name, Value: v.Value}
	switch {
	case v.SecretRef != nil:
		e.ValueFrom = &corev1.EnvVarSource{SecretKeyRef: &corev1.SecretKeySelector{LocalObjectReference: corev1.LocalObjectReference{Name: v.SecretRef.Name}, Key: v.SecretRef.Key}}
	case v.ConfigMapRef != nil:
		e.ValueFrom = &corev1.EnvVarSource{ConfigMapKeyRef: &corev1.ConfigMapKeySelector{LocalObjectReference: corev1.LocalObjectReference{Name: v.ConfigMapRef.Name}, Key: v.ConfigMapRef.Key}}
	case v.FieldRef != nil:
		e.ValueFrom = &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: v.FieldRef.FieldPath}}
	case v.ResourceFieldRef != nil:
		divisor, err := quantity.ParseQuantity(cmp.Or(v.ResourceFieldRef.Divisor, "0"))
		if err != nil {
			return e, fmt.Errorf("%w: the divisor %q of variable %s is no quantity", orchestrator.ErrRefused, v.ResourceFieldRef.Divisor, v.Name)
		}
		e.ValueFrom = &corev1.EnvVarSource{ResourceFieldRef: &corev1.ResourceFieldSelector{
			ContainerName: v.ResourceFieldRef.ContainerName, Resource: v.ResourceFieldRef.Resource, Divisor: divisor,
		}}
	}
	return e, nil
}

func quantities(texts map[string]string) (corev1.ResourceList, error) {
	list := corev1.ResourceList{}
	for name, text := range texts {
		parsed, err := quantity.ParseQuantity(text)
		if err != nil {
			return nil, fmt.Errorf("%w: %s %q is no quantity", orchestrator.ErrRefused, name, text)
		}
		list[corev1.ResourceName(name)] = parsed
	}
	return list, nil
}

// ended is an attempt that is over: one life of the main container of a pod.
type ended struct {
	pod      string
	previous bool // its container has been started again since
	corev1.ContainerStateTerminated
}

// mainOf is the name of the container that a run is about: the first one of its Job. An injector may have put another before it in the pod.
func mainOf(j *batchv1.Job) string {
	if len(j.Spec.Template.Spec.Containers) == 0 {
		return ""
	}
	return j.Spec.Template.Spec.Containers[0].Name
}

// lastEnded is the last attempt of a run that is over; nil: none is.
func lastEnded(j *batchv1.Job, pods map[string]*corev1.Pod) (last *ended) {
	for _, pod := range pods {
		status := containerStatus(pod, &corev1.Container{Name: mainOf(j)})
		if status == nil {
			continue
		}
		one := &ended{pod: pod.Name}
		switch {
		case status.State.Terminated != nil:
			one.ContainerStateTerminated = *status.State.Terminated
		case status.LastTerminationState.Terminated != nil:
			one.ContainerStateTerminated, one.previous = *status.LastTerminationState.Terminated, status.State.Running != nil
		default:
			continue
		}
		if last == nil || last.FinishedAt.Before(&one.FinishedAt) || last.FinishedAt.Equal(&one.FinishedAt) && last.pod < one.pod {
			last = one
		}
	}
	return last
}

func scheduled(pod *corev1.Pod) bool {
	on := condition(pod, corev1.PodScheduled)
	return on != nil && on.Status == corev1.ConditionTrue
}

// runOf states a run: its Job and the pods of it. What it printed is not in there.
func runOf(j *batchv1.Job, pods map[string]*corev1.Pod) orchestrator.Run {
	run := orchestrator.Run{Name: j.Name, ID: j.Labels[labelRun], Job: j.Labels[labelJob]}
	var running, restarted bool
	for _, name := range slices.Sorted(maps.Keys(pods)) {
		pod := pods[name]
		status := containerStatus(pod, &corev1.Container{Name: mainOf(j)})
		over := pod.Status.Phase == corev1.PodFailed || pod.Status.Phase == corev1.PodSucceeded
		if !pod.Spec.HostNetwork && !over { // on its node's network it has the address of others
			run.Host = cmp.Or(address(pod), run.Host)
			run.Arriving = run.Host == "" && scheduled(pod) // a kubelet tells the address up to a second after the program has begun
		}
		begun := 0
		if status != nil {
			begun = int(status.RestartCount)
			began := time.Time{}
			if state := status.State; state.Running != nil {
				began, running = state.Running.StartedAt.Time, true
			} else if state.Terminated != nil {
				began = state.Terminated.StartedAt.Time
			}
			if !began.IsZero() || status.State.Terminated != nil || status.LastTerminationState.Terminated != nil {
				begun++
			}
			if !began.IsZero() && (run.Started.IsZero() || began.Before(run.Started)) {
				run.Started = began
			}
			restarted = restarted || status.RestartCount > 0
		}
		if over {
			begun = max(begun, 1) // evicted before it began, or the node was lost
		} else if detail, image := waitsFor(pod); detail != "" && run.Detail == "" {
			run.Detail, run.NoImage = detail, image
		}
		run.Attempts += begun
	}
	run.Attempts = max(run.Attempts, int(j.Status.Failed+j.Status.Succeeded)) // a pod of it may have been removed
	if (restarted || run.Started.IsZero() && run.Attempts > 0) && j.Status.StartTime != nil {
		run.Started = j.Status.StartTime.Time // of the first attempt nothing else is known any more
	}
	last := lastEnded(j, pods)
	if last != nil {
		run.ExitCode = int(last.ExitCode)
	}
	run.NoImage = run.NoImage && run.Attempts == 0
	switch success, failure := conditionOf(j, batchv1.JobComplete), conditionOf(j, batchv1.JobFailed); {
	case success != nil:
		run.Phase, run.Detail, run.Ended, run.Host = orchestrator.RunSucceeded, "", success.LastTransitionTime.Time, ""
		if j.Status.CompletionTime != nil {
			run.Ended = j.Status.CompletionTime.Time
		}
	case failure != nil:
		run.Phase, run.Detail, run.Ended, run.Host = orchestrator.RunFailed, whyFailed(failure, last, pods), failure.LastTransitionTime.Time, ""
	case j.DeletionTimestamp != nil: // it holds its place until its pods have ended
		run.Phase, run.Detail, run.NoImage = orchestrator.RunRunning, "it is being stopped", false
	case running, last != nil && last.ExitCode == 0:
		run.Phase, run.Detail = orchestrator.RunRunning, ""
	case conditionOf(j, batchv1.JobFailureTarget) != nil: // it has failed, and says so when its pods have ended
		run.Phase, run.Detail = orchestrator.RunRunning, "it has failed, and its pods are being ended"
	case conditionOf(j, batchv1.JobSuspended) != nil:
		run.Detail = "its Job is suspended (spec.suspend), as by a queue manager"
	case run.Attempts > 0:
		run.Phase = orchestrator.RunRetrying
		if last != nil {
			run.Detail = fmt.Sprintf("%s; attempt %d, it will be tried again", how(last), run.Attempts)
		}
	}
	return run
}

func conditionOf(j *batchv1.Job, kind batchv1.JobConditionType) *batchv1.JobCondition {
	for i := range j.Status.Conditions {
		if c := &j.Status.Conditions[i]; c.Type == kind && c.Status == corev1.ConditionTrue {
			return c
		}
	}
	return nil
}

// noImage are the reasons for which a container waits for its image.
var noImage = []string{"ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull", "ImageInspectError", "RegistryUnavailable"}

// waitsFor says what keeps a pod from running, and whether that is an image. Empty: nothing does.
func waitsFor(pod *corev1.Pod) (detail string, image bool) {
	for _, all := range [][]corev1.ContainerStatus{pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses} {
		for i := range all {
			if waiting := all[i].State.Waiting; waiting != nil && slices.Contains(noImage, waiting.Reason) {
				image = true
			}
		}
	}
	detail = stuck(pod)
	if detail != "" {
		return detail, image
	}
	if scheduled := condition(pod, corev1.PodScheduled); scheduled != nil && scheduled.Status == corev1.ConditionFalse {
		return scheduled.Reason + ": " + scheduled.Message, false
	}
	return "", false
}

// whyFailed says why a run has failed, with how its last attempt ended.
func whyFailed(failure *batchv1.JobCondition, last *ended, pods map[string]*corev1.Pod) string {
	var reasons []string
	switch failure.Reason {
	case batchv1.JobReasonBackoffLimitExceeded: // that it was tried often enough stands in its attempts
	case batchv1.JobReasonDeadlineExceeded:
		reasons = append(reasons, job.PastDeadline)
	default:
		reasons = append(reasons, cmp.Or(failure.Message, failure.Reason))
	}
	if last != nil {
		reasons = append(reasons, how(last))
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

// how an attempt ended, in the words that the laptop has.
func how(e *ended) string {
	text := fmt.Sprintf("exit status %d", e.ExitCode)
	switch {
	case e.Reason == "OOMKilled":
		text = "killed: it needed more memory than its limit (OOMKilled)"
	case e.Signal > 0:
		text = "killed by signal: " + syscall.Signal(e.Signal).String()
	case e.ExitCode > 128 && e.ExitCode <= 128+31:
		text += " (signal: " + syscall.Signal(e.ExitCode-128).String() + ")"
	}
	if e.Message != "" {
		text += ": " + strings.ToValidUTF8(e.Message[:min(len(e.Message), maxDetail)], "")
	}
	return text
}

func trimCronJob(object any) (any, error) {
	if c, is := object.(*batchv1.CronJob); is {
		c.Status = batchv1.CronJobStatus{}
		if !job.Annotated(c.Annotations) {
			c.Spec = batchv1.CronJobSpec{}
		}
		c.Annotations = annotationsOf(c.Annotations, nil)
	}
	return trimMeta(object)
}

func trimJob(object any) (any, error) {
	if j, is := object.(*batchv1.Job); is {
		j.Spec = batchv1.JobSpec{Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: mainOf(j)}}}}}
		j.Annotations = nil
	}
	return trimMeta(object)
}
