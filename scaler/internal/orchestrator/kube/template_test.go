package kube

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestTemplateHashCoversFieldsThatAreTrimmed(t *testing.T) {
	t.Parallel()
	full := corev1.PodTemplateSpec{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app:1"}}}}
	trimmedOnce := trimTemplate(&full)
	trimmedTwice := trimTemplate(&trimmedOnce)
	if want := templateHash(&full); templateHash(&trimmedOnce) != want || templateHash(&trimmedTwice) != want {
		t.Error("trimming changes the hash")
	}
	full.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "MODE", Value: "new"}}
	if changed := trimTemplate(&full); templateHash(&changed) == templateHash(&trimmedOnce) {
		t.Error("a new environment variable does not change the hash")
	}
}
