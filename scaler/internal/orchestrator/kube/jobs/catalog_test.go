package jobs

import (
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/job"
)

func TestJobIsFoundOnlyInItsNamespace(t *testing.T) {
	s := &session{
		catalog: catalog{
			scope:          apiclient.Scope{Own: "sys", Watched: []string{""}},
			configuredJobs: job.Configurations{"etl": {}},
		},
		cronJobs: map[string]*batchv1.CronJob{},
	}
	for namespace, name := range map[string]string{"dev": "etl", "sys": "etl.prod", "prod": "db"} {
		c := testCronJob()
		c.Namespace = namespace
		c.Name = name
		s.putCronJob(c)
	}
	for name, want := range map[string]string{
		"etl": "sys", "etl.dev": "dev", "etl.prod": "", "db.prod": "prod", "db": "",
	} {
		if got, _ := s.lookupJob(name); got.Namespace != want {
			t.Errorf("%s is in %q, want %q", name, got.Namespace, want)
		}
	}
	if got, _ := s.lookupJob(s.jobName("sys", "etl.prod")); !got.IsIgnored || len(got.ConfigWarnings) != 1 {
		t.Errorf("a CronJob with a dot is %+v", got.Job)
	}
}

func TestKilledRunNamesDefaultMemoryLimit(t *testing.T) {
	c := testCronJob()
	c.Spec.JobTemplate.Spec.Template.Spec.Containers[0].Resources = corev1.ResourceRequirements{}
	configuration, _ := configurationFromCronJob(c)
	j, err := buildJob(&c.Spec.JobTemplate, configuration, orchestrator.RunRequest{Name: "run"}, "sys")
	if err == nil {
		_, err = trimJob(j)
	}
	if err != nil {
		t.Fatal(err)
	}
	pod := &corev1.Pod{Status: corev1.PodStatus{
		Phase: corev1.PodFailed,
		ContainerStatuses: []corev1.ContainerStatus{{
			Name:  mainContainerName(j),
			State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 137, Reason: "OOMKilled"}},
		}},
	}}
	if got := runFromJob(j, map[string]*corev1.Pod{"a": pod}).Detail; !strings.Contains(got, "100Mi, SlimFaas' default") {
		t.Errorf("the reason is %q", got)
	}
}

func TestPodWithItsOwnResourcesGetsNoDefaults(t *testing.T) {
	c := testCronJob()
	pod := &c.Spec.JobTemplate.Spec.Template.Spec
	pod.Containers[0].Resources = corev1.ResourceRequirements{}
	pod.Resources = &corev1.ResourceRequirements{Limits: corev1.ResourceList{"memory": resource.MustParse("2Gi")}}
	configuration, _ := configurationFromCronJob(c)
	j, err := buildJob(&c.Spec.JobTemplate, configuration, orchestrator.RunRequest{Name: "run"}, "sys")
	if err != nil {
		t.Fatal(err)
	}
	if got := j.Spec.Template.Spec.Containers[0].Resources; len(got.Requests)+len(got.Limits) > 0 {
		t.Errorf("resources of the container = %v, want none", got)
	}
}
