package kube

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
)

func TestSleepIsNotConfirmedFromALaggingCache(t *testing.T) {
	t.Parallel()
	cached := testDeployment("llm", 1, 0, nil)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("a confirmation must change nothing: %s %s", r.Method, r.URL)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"replicas": 1}, "metadata": {
			"namespace": %q, "name": "llm", "uid": %q, "generation": 2, "annotations": {"SlimFaas/Function": "true"}}}`,
			cached.namespace, cached.uid)
	}))
	defer server.Close()
	apiClient, err := apiclient.New(&rest.Config{Host: server.URL}, 100, 100, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	d := driverWithClient(apiClient)
	d.view.cacheAndPublish(cached)
	_, err = d.Scale(t.Context(), orchestrator.ScaleRequest{Function: "llm", IfRevision: cached.revision()})
	var conflict *orchestrator.ConflictError
	if !errors.As(err, &conflict) || conflict.Current.DesiredReplicas != 1 {
		t.Errorf("got %v, want a conflict that shows one replica", err)
	}
}

func TestOnlyStuckPodFailsToStart(t *testing.T) {
	t.Parallel()
	for reason, want := range map[string]bool{
		"ImagePullBackOff": true, "CreateContainerConfigError": true, "ContainerCreating": false,
	} {
		if got := replicaFromPodWithoutHints(podtest.New(withWaitingContainer(reason, "", 0))).FailsToStart; got != want {
			t.Errorf("%s: got %t, want %t", reason, got, want)
		}
	}
}
