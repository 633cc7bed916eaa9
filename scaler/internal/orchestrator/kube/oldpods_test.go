package kube

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/rest"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// watchedObject returns the function web as the watch delivers it. spec and status are fields in YAML's flow style.
func watchedObject(t *testing.T, kind, spec, status string) *workloadObject {
	t.Helper()
	parse := func(object any) {
		err := yaml.Unmarshal(fmt.Appendf(nil, `
metadata: {namespace: ns, name: web, annotations: {SlimFaas/Function: "true"}}
spec: {selector: {matchLabels: {app: web}}, %s}
status: {%s}`, spec, status), object)
		if err != nil {
			t.Fatal(err)
		}
	}
	if kind == kindStatefulSet {
		var s appsv1.StatefulSet
		parse(&s)
		return objectFromStatefulSet(trimmed(trimStatefulSet, &s))
	}
	var d appsv1.Deployment
	parse(&d)
	// An informer may trim an object twice.
	return objectFromDeployment(trimmed(trimDeployment, trimmed(trimDeployment, &d)))
}

func TestWhichDeploymentsWaitForOldPods(t *testing.T) {
	t.Parallel()
	const (
		claim    = "persistentVolumeClaim: {claimName: c}"
		writable = "containers: [{volumeMounts: [{name: v}]}]"
		readOnly = "containers: [{volumeMounts: [{name: v, readOnly: true}, {name: other}]}]"
	)
	template := func(volume, containers string) string {
		return "template: {spec: {volumes: [{name: v, " + volume + "}], " + containers + "}}"
	}
	for _, c := range []struct {
		spec string
		want bool
	}{
		{"strategy: {type: Recreate}", true},
		{template(claim, writable), true},
		{template("hostPath: {path: /x}", writable), true},
		{template(claim, readOnly+", initContainers: [{volumeMounts: [{name: v}]}]"), true},
		{template(claim, "containers: [{volumeDevices: [{name: v}]}]"), true},
		{"strategy: {type: RollingUpdate}", false},
		{template(claim, readOnly), false},
		{template("hostPath: {path: /x}", readOnly), false},
		{template("persistentVolumeClaim: {claimName: c, readOnly: true}", writable), false},
		{template("emptyDir: {}", writable), false},
		{template("ephemeral: {}", writable), false},
	} {
		cluster := newClusterCache("ns")
		cluster.putObject(watchedObject(t, kindDeployment, "replicas: 0, "+c.spec, ""))
		cluster.putPod(podtest.New())
		if got := cluster.buildWorkloads()[0].BlockingReplica(time.Now()) != ""; got != c.want {
			t.Errorf("%s: waits is %t, want %t", c.spec, got, c.want)
		}
	}
}

func TestPodCountsAsExitedTenSecondsAfterItsGracePeriod(t *testing.T) {
	t.Parallel()
	graceEnd := metav1.Unix(1e9, 0)
	replica := replicaFromPodWithoutHints(podtest.New(func(p *corev1.Pod) { p.DeletionTimestamp = &graceEnd }))
	if !replica.MayBeRunning(graceEnd.Add(9*time.Second)) || replica.MayBeRunning(graceEnd.Add(10*time.Second)) {
		t.Errorf("the deadline is %v after the grace period, want 10s", replica.ExitDeadline.Sub(graceEnd.Time))
	}
}

func TestWakeWaitsForPodThatTheWatchHasNotShown(t *testing.T) {
	t.Parallel()
	graceEndsIn := func(d time.Duration) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.DeletionTimestamp = new(metav1.NewTime(time.Now().Add(d))) }
	}
	for name, c := range map[string]struct {
		pod  *corev1.Pod
		want error
	}{
		"not deleted yet":  {podtest.New(), orchestrator.ErrReplicaStopping},
		"terminating":      {podtest.New(graceEndsIn(time.Hour)), orchestrator.ErrReplicaStopping},
		"on a dead node":   {podtest.New(graceEndsIn(-time.Hour)), nil},
		"evicted":          {podtest.New(func(p *corev1.Pod) { p.Status.Phase = corev1.PodFailed }), nil},
		"of another owner": {podtest.New(func(p *corev1.Pod) { p.OwnerReferences = nil }), nil},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if r.URL.Query().Get("labelSelector") == "app=web" {
				_ = json.NewEncoder(w).Encode(corev1.PodList{Items: []corev1.Pod{*c.pod}})
				return
			}
			fmt.Fprint(w, `{"apiVersion": "autoscaling/v1", "kind": "Scale"}`)
		}))
		t.Cleanup(server.Close)
		apiClient, err := apiclient.New(&rest.Config{Host: server.URL}, 100, 100, testkit.Deadline)
		if err != nil {
			t.Fatal(err)
		}
		d := driverWithClient(apiClient)
		d.view.cacheAndPublish(watchedObject(t, kindDeployment, "replicas: 0, strategy: {type: Recreate}", ""))
		_, wakeErr := d.Wake(t.Context(), "web", "", 1)
		_, scaleErr := d.Scale(t.Context(), orchestrator.ScaleRequest{Function: "web", Replicas: 2})
		if !errors.Is(wakeErr, c.want) || !errors.Is(scaleErr, c.want) {
			t.Errorf("%s: wake: %v, scale: %v, want %v", name, wakeErr, scaleErr, c.want)
		}
	}
}
