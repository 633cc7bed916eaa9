package kube

import (
	"maps"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
)

func TestMistypedAnnotationsSurviveTrimming(t *testing.T) {
	t.Parallel()
	d := &appsv1.Deployment{}
	d.Name = "shop"
	d.Annotations = map[string]string{"slimfaas.requirekey": "true", "slimfaas.io/installation": "a"}
	d.Spec.Template.Annotations = map[string]string{"SlimFaaS/Visibility": "Private", "example.com/team": "b"}
	if _, err := trimDeployment(d); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"slimfaas.requirekey": "true", "SlimFaaS/Visibility": "Private"}
	if got := objectFromDeployment(d).annotations; !maps.Equal(got, want) {
		t.Errorf("annotations %v, want %v", got, want)
	}
}
