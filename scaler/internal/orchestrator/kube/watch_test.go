package kube

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// createErrorSink is a Sink that passes on why a workload gets no pods.
type createErrorSink struct {
	scaleRecorder
	createErrors chan string
}

func (s *createErrorSink) WorkloadChanged(w orchestrator.Workload) {
	s.createErrors <- w.ReplicaCreateError
}

// The view queues a StatefulSet that is missing a pod, and the session reads its Events.
func TestWatchPublishesWhyAStatefulSetGetsNoPod(t *testing.T) {
	t.Parallel()
	const statefulSet = `{"metadata": {"namespace": "ns", "name": "db", "annotations": {"SlimFaas/Function": "true"}}}`
	lists := map[string]struct{ apiVersion, kind, items string }{
		"pods":         {"v1", "PodList", ""},
		"statefulsets": {"apps/v1", "StatefulSetList", statefulSet},
		"events":       {"v1", "EventList", `{"message": "Error creating: exceeded quota: few"}`},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		list, isAllowed := lists[r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:]]
		switch {
		case !isAllowed:
			w.WriteHeader(http.StatusForbidden)
		case r.URL.Query().Has("sendInitialEvents"): // streaming lists are not supported
			w.WriteHeader(http.StatusUnprocessableEntity)
		case r.URL.Query().Has("watch"):
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		default:
			fmt.Fprintf(w, `{"apiVersion": %q, "kind": %q, "items": [%s]}`, list.apiVersion, list.kind, list.items)
		}
	}))
	t.Cleanup(server.Close)
	api, err := newClients(&rest.Config{Host: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	scope := apiclient.Scope{
		Own:     "ns",
		Watched: []string{"ns"},
	}
	d := newDriver(Options{}, scope, api, slog.New(slog.DiscardHandler))
	sink := &createErrorSink{createErrors: make(chan string, 1)}
	sink.scales = map[string]orchestrator.ScaleResult{}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { _ = d.Watch(t.Context(), sink) })
	select {
	case got := <-sink.createErrors:
		if want := "cannot create a pod: exceeded quota: few"; !strings.HasPrefix(got, want) {
			t.Errorf("ReplicaCreateError = %q, want it to start with %q", got, want)
		}
	case <-time.After(testkit.Deadline):
		t.Fatal("the StatefulSet was not published again")
	}
}
