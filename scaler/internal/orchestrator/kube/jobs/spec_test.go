package jobs

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/job"
)

func testCronJob() *batchv1.CronJob {
	c := &batchv1.CronJob{ObjectMeta: metav1.ObjectMeta{
		Name:      "report",
		Namespace: "shop",
		Annotations: map[string]string{
			job.AnnotationJob: "true", job.AnnotationVisibility: "Public", job.AnnotationDependsOn: "store",
		},
	}}
	c.Spec.Suspend = new(true)
	spec := &c.Spec.JobTemplate.Spec
	spec.BackoffLimit, spec.ActiveDeadlineSeconds = new(int32(2)), new(int64(60))
	spec.Template.Labels = map[string]string{"team": "sales"}
	spec.Template.Spec = corev1.PodSpec{
		ServiceAccountName: "reporter",
		RestartPolicy:      corev1.RestartPolicyNever,
		ImagePullSecrets:   []corev1.LocalObjectReference{{Name: "registry"}},
		Volumes:            []corev1.Volume{{Name: "data"}},
		Containers: []corev1.Container{{
			Name: "main", Image: "report:1", Command: []string{"report"}, Args: []string{"--all"},
			Env: []corev1.EnvVar{
				{Name: "PLACE", Value: "here"},
				{
					Name: "TOKEN", ValueFrom: &corev1.EnvVarSource{
						SecretKeyRef: &corev1.SecretKeySelector{
							LocalObjectReference: corev1.LocalObjectReference{Name: "keys"},
							Key:                  "token",
						},
					},
				},
			},
			EnvFrom: []corev1.EnvFromSource{{Prefix: "X_"}},
			Resources: corev1.ResourceRequirements{
				Limits: corev1.ResourceList{corev1.ResourceMemory: quantity.MustParse("1Gi")},
			},
		}, {Name: "helper", Image: "helper:1"}},
	}
	return c
}

func TestRunInheritsCronJobTemplate(t *testing.T) {
	cron := testCronJob()
	configuration, problems := configurationFromCronJob(cron)
	if len(problems) > 0 {
		t.Fatalf("configurationFromCronJob() reported %v, want no problems", problems)
	}
	if configuration.Image != "report:1" {
		t.Errorf("Image = %q, want report:1", configuration.Image)
	}
	if configuration.Visibility != job.Public {
		t.Errorf("Visibility = %v, want %v", configuration.Visibility, job.Public)
	}
	if got := *configuration.BackoffLimit; got != 2 {
		t.Errorf("BackoffLimit = %d, want 2", got)
	}
	if got := *configuration.TtlSecondsAfterFinished; got != 60 {
		t.Errorf("TtlSecondsAfterFinished = %d, want 60", got)
	}
	if !slices.Equal(configuration.DependsOn, []string{"store"}) {
		t.Errorf("DependsOn = %q, want only store", configuration.DependsOn)
	}
	if got := configuration.Resources.Limits["memory"]; got != "1Gi" {
		t.Errorf("memory limit = %q, want 1Gi", got)
	}
	if got := configuration.Environments[1].SecretRef.Name; got != "keys" {
		t.Errorf("secret of the second variable = %q, want keys", got)
	}
	// NewRun validates the request, here that of an external caller, and applies defaults.
	run, err := configuration.NewRun(job.Request{
		Args:         []string{"--for", "$(TOKEN)"},
		Environments: []job.Variable{{Name: "PLACE", Value: "a$b"}},
	}, job.KeyHolder)
	if err != nil {
		t.Fatal(err)
	}
	originalCron := cron.DeepCopy()
	kubeJob, err := buildJob(&cron.Spec.JobTemplate, configuration, orchestrator.RunRequest{
		Name: "report-slimfaas-job-1",
		Job:  "report",
		ID:   "an-id",
		Spec: run,
	}, "home")
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(cron, originalCron) {
		t.Error("the template was changed")
	}
	want := originalCron.Spec.JobTemplate.Spec.Template.Spec
	want.Containers[0].Args = []string{"--for", "$$(TOKEN)"} // escaped, so that an argument cannot reveal a secret
	want.Containers[0].Env[0].Value = "a$$b"
	want.Containers[0].Resources.Requests = corev1.ResourceList{}
	if got := kubeJob.Spec.Template.Spec; !reflect.DeepEqual(got, want) {
		t.Errorf("the pod is\n%+v, want\n%+v", got, want)
	}
	labels := map[string]string{"team": "sales", labelInstallation: "home", podinfo.JobNameLabel: "report", labelRunID: "an-id"}
	if !reflect.DeepEqual(kubeJob.Spec.Template.Labels, labels) || kubeJob.Labels[labelInstallation] != "home" ||
		kubeJob.Name != "report-slimfaas-job-1" {
		t.Errorf("labelled %v and %v", kubeJob.Labels, kubeJob.Spec.Template.Labels)
	}
	if *kubeJob.Spec.BackoffLimit != 2 || *kubeJob.Spec.TTLSecondsAfterFinished != 3660 ||
		*kubeJob.Spec.PodReplacementPolicy != batchv1.Failed || *kubeJob.Spec.ActiveDeadlineSeconds != 60 {
		t.Errorf("its specification is %+v", kubeJob.Spec)
	}

	// A deadline of 0 occurs in runs that were queued by a release whose requests had no deadline.
	for requested, want := range map[int]int64{0: 60, 5: 5} {
		run.ActiveDeadlineSeconds = requested
		kubeJob, err := buildJob(&cron.Spec.JobTemplate, configuration, orchestrator.RunRequest{Spec: run}, "home")
		if err != nil || *kubeJob.Spec.ActiveDeadlineSeconds != want {
			t.Errorf("asked for %d s it may run %v s, %v; want %d", requested, kubeJob.Spec.ActiveDeadlineSeconds, err, want)
		}
	}

	cron.Spec.Suspend = nil
	if _, problems := configurationFromCronJob(cron); len(problems) != 1 ||
		!strings.Contains(problems[0], "suspend: true") {
		t.Errorf("problems of a CronJob that is not suspended = %v, want one that advises suspend: true", problems)
	}
}

func TestConfiguredJobWithoutCronJob(t *testing.T) {
	configurations, errs := job.ParseConfigurations(
		`{"Configurations":{"Make_It":{"Image":"make:1","Environments":[{"Name":"K","SecretRef":{"Name":"s","Key":"k"}}]},"default":{}}}`)
	if len(errs) > 0 {
		t.Fatalf("ParseConfigurations() reported %v, want no errors", errs)
	}
	buildKubeJob := func(name string) (*batchv1.Job, error) {
		template, err := templateFromConfiguration(name, configurations[name])
		if err != nil {
			t.Fatal(err)
		}
		resolved, err := configurations[name].NewRun(job.Request{}, job.InternalCaller)
		if err != nil {
			t.Fatal(err)
		}
		return buildJob(template, configurations[name], orchestrator.RunRequest{Name: "x", Job: name, Spec: resolved}, "home")
	}
	kubeJob, err := buildKubeJob("make_it")
	if err != nil {
		t.Fatal(err)
	}
	mainContainer := kubeJob.Spec.Template.Spec.Containers[0]
	if mainContainer.Name != "make-it" || mainContainer.Image != "make:1" ||
		mainContainer.Env[0].ValueFrom.SecretKeyRef.Name != "s" ||
		mainContainer.Resources.Limits.Memory().String() != "100Mi" {
		t.Errorf("its container is %+v", mainContainer)
	}
	if _, err := buildKubeJob("default"); !errors.Is(err, orchestrator.ErrRefused) ||
		!strings.Contains(err.Error(), "image") {
		t.Errorf("without an image: %v", err)
	}
}

// A CronJob takes precedence over the configured job of the same name, and leaves the others available.
func TestCronJobOverridesOnlySameNamedJob(t *testing.T) {
	configured, errs := job.ParseConfigurations(
		`{"Configurations":{"make_it":{"Image":"make:1"},"report":{"Image":"other:1"}}}`)
	if len(errs) > 0 {
		t.Fatalf("ParseConfigurations() reported %v, want no errors", errs)
	}
	s := &session{
		catalog: catalog{
			scope:          apiclient.Scope{Own: "shop", Watched: []string{"shop"}},
			configuredJobs: configured,
		},
		cronJobs: map[string]*batchv1.CronJob{"shop/report": testCronJob()},
	}
	for name, image := range map[string]string{"make_it": "make:1", "report": "report:1"} {
		if definition, ok := s.lookupJob(name); !ok || definition.Configuration.Image != image {
			t.Errorf("%s is %+v, want the image %s", name, definition.Job, image)
		}
	}
}

func TestRunFromJob(t *testing.T) {
	unixTime := func(s int) metav1.Time { return metav1.NewTime(time.Unix(int64(s), 0)) }
	pod := func(name string, phase corev1.PodPhase, restarts int32, state, lastState corev1.ContainerState) *corev1.Pod {
		return &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Status: corev1.PodStatus{
				Phase: phase,
				PodIP: "10.0.0." + name,
				ContainerStatuses: []corev1.ContainerStatus{
					{Name: "sidecar", State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}},
					{Name: "main", RestartCount: restarts, State: state, LastTerminationState: lastState},
				},
			},
		}
	}
	running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: unixTime(10)}}
	terminated := func(startSecond, code int, reason string) corev1.ContainerState {
		return corev1.ContainerState{
			Terminated: &corev1.ContainerStateTerminated{
				ExitCode:   int32(code),
				Reason:     reason,
				StartedAt:  unixTime(startSecond),
				FinishedAt: unixTime(startSecond + 1),
			},
		}
	}
	waiting := func(reason string) corev1.ContainerState {
		return corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}
	}
	statusWithCondition := func(kind batchv1.JobConditionType, reason string) batchv1.JobStatus {
		return batchv1.JobStatus{
			Conditions: []batchv1.JobCondition{
				{Type: kind, Status: corev1.ConditionTrue, Reason: reason, LastTransitionTime: unixTime(99)},
			},
		}
	}
	noState := corev1.ContainerState{}
	deleted := pod("1", corev1.PodRunning, 0, running, noState)
	deleted.DeletionTimestamp = new(unixTime(40))
	for name, test := range map[string]struct {
		status batchv1.JobStatus
		pods   []*corev1.Pod
		want   orchestrator.Run
	}{
		"without a pod": {want: orchestrator.Run{}},
		"without an image": {
			pods: []*corev1.Pod{pod("1", corev1.PodPending, 0, waiting("ErrImagePull"), noState)},
			want: orchestrator.Run{Detail: "container main: ErrImagePull", ImageUnavailable: true, Host: "10.0.0.1"},
		},
		"running": {
			pods: []*corev1.Pod{pod("1", corev1.PodRunning, 0, running, noState)},
			want: orchestrator.Run{Phase: orchestrator.RunRunning, Attempts: 1, StartedAt: unixTime(10).Time, Host: "10.0.0.1"},
		},
		"first pod failed, second not created yet": {
			pods: []*corev1.Pod{pod("1", corev1.PodFailed, 0, terminated(5, 3, "Error"), noState)},
			want: orchestrator.Run{
				Phase:     orchestrator.RunRetrying,
				Attempts:  1,
				ExitCode:  3,
				StartedAt: unixTime(5).Time,
				Detail:    "exit status 3; attempt 1, will be retried",
			},
		},
		"retry without an image": { // the image is not blamed, because the run has already had an attempt
			pods: []*corev1.Pod{
				pod("1", corev1.PodFailed, 0, terminated(5, 3, "Error"), noState),
				pod("2", corev1.PodPending, 0, waiting("ErrImagePull"), noState),
			},
			want: orchestrator.Run{
				Phase:     orchestrator.RunRetrying,
				Attempts:  1,
				ExitCode:  3,
				StartedAt: unixTime(5).Time,
				Detail:    "exit status 3; attempt 1, will be retried; container main: ErrImagePull",
				Host:      "10.0.0.2",
			},
		},
		"evicted after a clean exit": {
			pods: []*corev1.Pod{pod("1", corev1.PodFailed, 0, terminated(5, 0, "Completed"), noState)},
			want: orchestrator.Run{
				Phase:     orchestrator.RunRetrying,
				Attempts:  1,
				StartedAt: unixTime(5).Time,
				Detail:    "exit status 0; attempt 1, will be retried",
			},
		},
		"backing off in the same pod": {
			pods: []*corev1.Pod{pod("1", corev1.PodRunning, 0, waiting("CrashLoopBackOff"), terminated(5, 3, "Error"))},
			want: orchestrator.Run{
				Phase:    orchestrator.RunRetrying,
				Attempts: 1,
				ExitCode: 3,
				Host:     "10.0.0.1",
				Detail:   "exit status 3; attempt 1, will be retried",
			},
		},
		"deleted while running": {
			pods: []*corev1.Pod{deleted},
			want: orchestrator.Run{
				Phase:        orchestrator.RunRunning,
				Attempts:     1,
				StartedAt:    unixTime(10).Time,
				Host:         "10.0.0.1",
				StopDeadline: unixTime(40).Time,
			},
		},
		"about to fail": {
			status: statusWithCondition(batchv1.JobFailureTarget, batchv1.JobReasonBackoffLimitExceeded),
			pods:   []*corev1.Pod{pod("1", corev1.PodFailed, 0, terminated(5, 3, "Error"), noState)},
			want: orchestrator.Run{
				Phase:     orchestrator.RunRunning,
				Attempts:  1,
				ExitCode:  3,
				StartedAt: unixTime(5).Time,
				Detail:    "it has failed, and its pods are terminating",
			},
		},
		"suspended": {
			status: statusWithCondition(batchv1.JobSuspended, "JobSuspended"),
			want:   orchestrator.Run{Detail: "its Job is suspended (spec.suspend), for example by a queue manager"},
		},
		"restarted in the same pod": {
			status: batchv1.JobStatus{StartTime: new(unixTime(1))},
			pods:   []*corev1.Pod{pod("1", corev1.PodRunning, 2, running, terminated(5, 3, "Error"))},
			want: orchestrator.Run{
				Phase:     orchestrator.RunRunning,
				Attempts:  3,
				ExitCode:  3,
				StartedAt: unixTime(1).Time,
				Host:      "10.0.0.1",
			},
		},
		"pod succeeded, Job not yet complete": {
			pods: []*corev1.Pod{pod("1", corev1.PodSucceeded, 0, terminated(5, 0, "Completed"), noState)},
			want: orchestrator.Run{Phase: orchestrator.RunRunning, Attempts: 1, StartedAt: unixTime(5).Time},
		},
		"succeeded": {
			status: statusWithCondition(batchv1.JobComplete, ""),
			pods:   []*corev1.Pod{pod("1", corev1.PodSucceeded, 0, terminated(5, 0, "Completed"), noState)},
			want: orchestrator.Run{
				Phase:     orchestrator.RunSucceeded,
				Attempts:  1,
				StartedAt: unixTime(5).Time,
				EndedAt:   unixTime(99).Time,
			},
		},
		"out of memory": {
			status: statusWithCondition(batchv1.JobFailed, batchv1.JobReasonBackoffLimitExceeded),
			pods: []*corev1.Pod{
				pod("1", corev1.PodFailed, 0, terminated(5, 1, "Error"), noState),
				pod("2", corev1.PodFailed, 0, terminated(15, 137, "OOMKilled"), noState),
			},
			want: orchestrator.Run{
				Phase:     orchestrator.RunFailed,
				Attempts:  2,
				ExitCode:  137,
				StartedAt: unixTime(5).Time,
				EndedAt:   unixTime(99).Time,
				Detail:    "killed for exceeding its memory limit (OOMKilled)",
			},
		},
		"killed at the deadline": {
			status: statusWithCondition(batchv1.JobFailed, batchv1.JobReasonDeadlineExceeded),
			pods:   []*corev1.Pod{pod("1", corev1.PodFailed, 0, terminated(5, 137, "Error"), noState)},
			want: orchestrator.Run{
				Phase:     orchestrator.RunFailed,
				Attempts:  1,
				ExitCode:  137,
				StartedAt: unixTime(5).Time,
				EndedAt:   unixTime(99).Time,
				Detail:    job.ReasonDeadlineExceeded + "; exit status 137 (signal: killed)",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			j := &batchv1.Job{
				ObjectMeta: metav1.ObjectMeta{Name: "run", Labels: map[string]string{labelRunID: "id", podinfo.JobNameLabel: "report"}},
				Status:     test.status,
			}
			j.Spec.Template.Spec.Containers = []corev1.Container{{Name: "main"}}
			pods := map[string]*corev1.Pod{}
			for _, pod := range test.pods {
				pods[pod.Name] = pod
			}
			test.want.Name = "run"
			test.want.ID = "id"
			test.want.Job = "report"
			if got := runFromJob(j, pods); !reflect.DeepEqual(got, test.want) {
				t.Errorf("%+v\nwant %+v", got, test.want)
			}
		})
	}
}

// Once a pod is scheduled, its program may start before its address is reported.
func TestScheduledRunHasPendingAddress(t *testing.T) {
	for name, c := range map[string]struct {
		scheduled          corev1.ConditionStatus
		status             corev1.PodStatus
		hostNetwork        bool
		wantAddressPending bool
		wantHost           string
	}{
		"without a node": {scheduled: corev1.ConditionFalse},
		"with a node":    {scheduled: corev1.ConditionTrue, wantAddressPending: true},
		"with an address": {
			scheduled: corev1.ConditionTrue, status: corev1.PodStatus{PodIP: "10.0.0.1"}, wantHost: "10.0.0.1",
		},
		"ended": {
			scheduled: corev1.ConditionTrue, status: corev1.PodStatus{PodIP: "10.0.0.1", Phase: corev1.PodFailed},
		},
		"on its node's network": {scheduled: corev1.ConditionTrue, hostNetwork: true},
	} {
		pod := &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: "p"},
			Spec:       corev1.PodSpec{HostNetwork: c.hostNetwork, NodeName: "n"},
			Status:     c.status,
		}
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Status: c.scheduled}}
		trimmed, err := podinfo.Trim(pod)
		if err != nil {
			t.Fatal(err)
		}
		run := runFromJob(&batchv1.Job{}, map[string]*corev1.Pod{"p": trimmed.(*corev1.Pod)})
		if run.AddressPending != c.wantAddressPending {
			t.Errorf("%s: AddressPending = %t, want %t", name, run.AddressPending, c.wantAddressPending)
		}
		if run.Host != c.wantHost {
			t.Errorf("%s: Host = %q, want %q", name, run.Host, c.wantHost)
		}
	}
}

func TestOnlyTheFirstAttemptOfAnInitContainerIsInitializing(t *testing.T) {
	waitsFor := func(reason string) corev1.ContainerStatus {
		return corev1.ContainerStatus{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}}
	}
	running := corev1.ContainerStatus{State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}
	restarted := running
	restarted.RestartCount = 1
	next := waitsFor("PodInitializing")
	for name, c := range map[string]struct {
		init []corev1.ContainerStatus
		main corev1.ContainerStatus
		want bool
	}{
		"running":                  {[]corev1.ContainerStatus{running, next}, next, true},
		"a volume is missing":      {[]corev1.ContainerStatus{next}, next, false},
		"restarted":                {[]corev1.ContainerStatus{running, restarted}, next, false},
		"stuck behind a sidecar":   {[]corev1.ContainerStatus{running, waitsFor("ErrImagePull")}, next, false},
		"main is stuck beside one": {[]corev1.ContainerStatus{running}, waitsFor("CreateContainerConfigError"), false},
	} {
		pod := &corev1.Pod{Status: corev1.PodStatus{InitContainerStatuses: c.init}}
		if got := isInitializing(pod, &c.main); got != c.want {
			t.Errorf("%s: isInitializing() = %t, want %t", name, got, c.want)
		}
	}
}

func TestDeletingAJobDoesNotStartItsRun(t *testing.T) {
	j := &batchv1.Job{Status: batchv1.JobStatus{StartTime: new(metav1.Unix(1, 0))}}
	j.DeletionTimestamp = new(metav1.Unix(5, 0))
	pods := map[string]*corev1.Pod{"1": {Status: corev1.PodStatus{Phase: corev1.PodFailed}}}
	if run := runFromJob(j, pods); !run.StartedAt.IsZero() {
		t.Errorf("a run whose container never ran has started at %s", run.StartedAt)
	}
}

func TestJobKeepsItsPodReplacementPolicy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		inTemplate *batchv1.PodReplacementPolicy
		want       batchv1.PodReplacementPolicy
	}{
		{nil, batchv1.Failed},
		{new(batchv1.Failed), batchv1.Failed},
		{new(batchv1.TerminatingOrFailed), batchv1.TerminatingOrFailed},
	} {
		configuration := job.Configuration{Image: "report:1"}
		template, err := templateFromConfiguration("report", configuration)
		if err != nil {
			t.Fatal(err)
		}
		template.Spec.PodReplacementPolicy = c.inTemplate
		kubeJob, err := buildJob(template, configuration, orchestrator.RunRequest{}, "home")
		if err != nil {
			t.Fatal(err)
		}
		if got := *kubeJob.Spec.PodReplacementPolicy; got != c.want {
			t.Errorf("podReplacementPolicy with %q in the template = %s, want %s", *cmp.Or(c.inTemplate, new(batchv1.PodReplacementPolicy)), got, c.want)
		}
	}
}
