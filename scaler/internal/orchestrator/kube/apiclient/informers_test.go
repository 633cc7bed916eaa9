package apiclient

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// An overloaded API server rejects a watch with 429. Relisting everything would only add to its load.
func TestThrottledWatchDoesNotRelist(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	statusType := metav1.TypeMeta{Kind: "Status", APIVersion: "v1"}
	var listCount, watchCount atomic.Int64
	watchRetried := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.URL.Query().Get("sendInitialEvents") != "": // streaming lists are not supported
			w.WriteHeader(http.StatusUnprocessableEntity)
			_ = json.NewEncoder(w).Encode(metav1.Status{
				TypeMeta: statusType,
				Status:   metav1.StatusFailure,
				Reason:   metav1.StatusReasonInvalid,
				Code:     http.StatusUnprocessableEntity,
			})
		case r.URL.Query().Get("watch") == "":
			listCount.Add(1)
			_ = json.NewEncoder(w).Encode(corev1.ServiceList{
				TypeMeta: metav1.TypeMeta{Kind: "ServiceList", APIVersion: "v1"},
				ListMeta: metav1.ListMeta{ResourceVersion: "7"},
			})
		case watchCount.Add(1) == 1:
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
			_ = json.NewEncoder(w).Encode(metav1.Status{
				TypeMeta: statusType,
				Status:   metav1.StatusFailure,
				Reason:   metav1.StatusReasonTooManyRequests,
				Code:     http.StatusTooManyRequests,
			})
		default:
			_ = http.NewResponseController(w).Flush()
			close(watchRetried)
			<-r.Context().Done()
		}
	}))
	t.Cleanup(server.Close)
	client, err := New(&rest.Config{Host: server.URL}, 100, 100, 0)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(errors.New("the test is over"))
	_, err = new(Informers).Start(ctx, &wg, InformerSpec{
		ResourceClient: ResourceClient{
			Client:    client.Core,
			Resource:  "services",
			Namespace: "ns",
		},
		ExampleObject: &corev1.Service{},
		Trim:          TrimMeta,
	}, cancel, func(any) {}, func(string, string) {})
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-watchRetried:
	case <-ctx.Done():
		t.Fatalf("the watch broke the session: %v", context.Cause(ctx))
	case <-time.After(testkit.Deadline):
		t.Fatal("the watch was not retried")
	}
	if n := listCount.Load(); n != 1 {
		t.Errorf("everything was listed %d times", n)
	}
}

// In a cluster with several API servers, one may lag behind the resource version that a watch asks for. The
// informer then requests the newest version by itself (client-go, tools/cache/reflector.go).
func TestLaggingAPIServerIsRecoverable(t *testing.T) {
	t.Parallel()
	err := apierrors.NewTimeoutError("Too large resource version: 9, current: 7", 1)
	err.ErrStatus.Details.Causes = []metav1.StatusCause{{Type: metav1.CauseTypeResourceVersionTooLarge}}
	if !isRecoverableWatchError(err) {
		t.Error("a resource version that is too large must be recoverable")
	}
	if isRecoverableWatchError(apierrors.NewTimeoutError("no answer", 1)) {
		t.Error("other timeouts must not be recoverable")
	}
}
