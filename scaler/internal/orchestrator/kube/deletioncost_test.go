package kube

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestScaleDownWaitsUntilTheDrainedPodIsMarked(t *testing.T) {
	t.Parallel()
	const (
		outage = `Internal error occurred: failed calling webhook "policy.example.com": connection refused`
		denial = `admission webhook "policy.example.com" denied the request: no team label`
	)
	for name, c := range map[string]struct {
		status   int
		message  string
		replicas int
		want     error
	}{
		"webhook is down":        {http.StatusInternalServerError, outage, 1, orchestrator.ErrRefused},
		"throttled":              {http.StatusTooManyRequests, "Too many requests", 1, orchestrator.ErrRefused},
		"token is not accepted":  {http.StatusUnauthorized, "Unauthorized", 1, orchestrator.ErrRefused},
		"sleep needs no mark":    {http.StatusInternalServerError, outage, 0, nil},
		"pod is gone":            {http.StatusNotFound, "not found", 1, nil},
		"no permission":          {http.StatusForbidden, "forbidden", 1, nil},
		"denied by a policy":     {http.StatusUnprocessableEntity, "denied request", 1, nil},
		"denied with any status": {http.StatusInternalServerError, denial, 1, nil},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if strings.HasSuffix(r.URL.Path, "/scale") {
				fmt.Fprint(w, `{"apiVersion": "autoscaling/v1", "kind": "Scale"}`)
				return
			}
			w.WriteHeader(c.status)
			fmt.Fprintf(w, `{"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": %d, "message": %q}`,
				c.status, c.message)
		}))
		t.Cleanup(server.Close)
		apiClient, err := apiclient.New(&rest.Config{Host: server.URL}, 100, 100, testkit.Deadline)
		if err != nil {
			t.Fatal(err)
		}
		d := driverWithClient(apiClient)
		d.view.cacheAndPublish(watchedObject(t, kindDeployment, "replicas: 2", ""))
		_, err = d.Scale(t.Context(), orchestrator.ScaleRequest{
			Function: "web",
			Replicas: c.replicas,
			Victims:  []string{"web-1"},
		})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: Scale() = %v, want %v", name, err, c.want)
		}
	}
}
