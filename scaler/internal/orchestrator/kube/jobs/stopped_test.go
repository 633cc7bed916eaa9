package jobs

import (
	"strings"
	"sync/atomic"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
)

func disruption(reason string) []corev1.PodCondition {
	return []corev1.PodCondition{{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: reason}}
}

func TestRunWhosePodWasStoppedHasNotSucceeded(t *testing.T) {
	t.Parallel()
	const succeeded, interrupted = orchestrator.RunSucceeded, orchestrator.RunFailed
	for name, c := range map[string]struct {
		policy *batchv1.PodReplacementPolicy
		events string // what the watches deliver after the first pod has started
		want   orchestrator.RunPhase
	}{
		"undisturbed":                 {nil, "exit0 succeed complete", succeeded},
		"evicted":                     {nil, "delete exit0 succeed gone complete", interrupted},
		"the Job's watch is ahead":    {nil, "complete delete exit0 succeed gone", interrupted},
		"deleted after its exit":      {nil, "exit0 succeed delete gone complete", succeeded},
		"deleted with its sidecar":    {nil, "exit0 delete succeed gone complete", succeeded},
		"its replacement has worked":  {nil, "delete fail gone replace exit0 succeed complete", succeeded},
		"evicted by the kubelet":      {nil, "exit0 kubelet succeed complete", interrupted},
		"replaced after the kubelet":  {nil, "kubelet fail replace exit0 succeed complete", succeeded},
		"only marked for preemption":  {nil, "scheduler exit0 succeed complete", succeeded},
		"explicit policy and kubelet": {new(batchv1.Failed), "exit0 kubelet succeed complete", succeeded},
		"explicit policy":             {new(batchv1.Failed), "delete exit0 succeed gone complete", succeeded},
	} {
		cron := testCronJob()
		cron.Spec.JobTemplate.Spec.PodReplacementPolicy = c.policy
		configuration, _ := configurationFromCronJob(cron)
		j, err := buildJob(&cron.Spec.JobTemplate, configuration, orchestrator.RunRequest{Name: "run"}, "sys")
		if err != nil {
			t.Fatal(err)
		}
		j.UID = "job"
		sink := &lastRun{}
		s := &session{
			claims:      &atomic.Pointer[podinfo.AddressClaims]{},
			sink:        sink,
			kubeJobs:    map[string]*batchv1.Job{},
			pods:        map[string]map[string]*corev1.Pod{},
			deletedRuns: map[string]deletedRun{},
			stoppedPods: map[string]map[stoppedPod]bool{},
			outputs:     map[string]*attemptOutput{},
		}
		s.startOutputRead = func(outputRequest) { s.outputs["run"].isFetched = true }
		newPod := func(name string) *corev1.Pod {
			return &corev1.Pod{
				ObjectMeta: metav1.ObjectMeta{
					Name:            name,
					OwnerReferences: []metav1.OwnerReference{{Kind: kindJob, Name: "run", UID: j.UID, Controller: new(true)}},
				},
				Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: mainContainerName(j)}}},
				Status: corev1.PodStatus{
					Phase:             corev1.PodRunning,
					ContainerStatuses: []corev1.ContainerStatus{{Name: mainContainerName(j)}},
				},
			}
		}
		pod := newPod("first")
		s.putKubeJob(j.DeepCopy())
		s.putPod(pod.DeepCopy(), false)
		s.publishSnapshot()
		for event := range strings.FieldsSeq(c.events) {
			switch event {
			case "delete":
				pod.DeletionTimestamp = new(metav1.Now())
			case "kubelet":
				pod.Status.Conditions = disruption(corev1.PodReasonTerminationByKubelet)
			case "scheduler":
				pod.Status.Conditions = disruption(corev1.PodReasonPreemptionByScheduler)
			case "exit0":
				pod.Status.ContainerStatuses[0].State.Terminated = &corev1.ContainerStateTerminated{}
			case "succeed":
				pod.Status.Phase = corev1.PodSucceeded
			case "fail":
				pod.Status.Phase = corev1.PodFailed
			case "replace":
				pod = newPod("second")
			}
			switch event {
			case "complete":
				j.Status.Conditions = []batchv1.JobCondition{{Type: batchv1.JobComplete, Status: corev1.ConditionTrue}}
				s.putKubeJob(j.DeepCopy())
			case "gone":
				s.putPod(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: pod.Name}}, true)
			default:
				trimmed, _ := podinfo.Trim(pod.DeepCopy())
				s.putPod(trimmed.(*corev1.Pod), false)
			}
			if got := sink.run.Phase; got.IsTerminal() && got != c.want {
				t.Errorf("%s: phase after %q = %d, want %d in the end", name, event, got, c.want)
			}
		}
		if got := sink.run; got.Phase != c.want || got.Interrupted != (c.want == interrupted) {
			t.Errorf("%s: run = %+v, want the phase %d, and Interrupted if that is a failure", name, got, c.want)
		}
	}
}
