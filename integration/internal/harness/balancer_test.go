package harness

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestBalancerSkipsAStoppedTargetInABurst(t *testing.T) {
	running := httptest.NewServer(http.NotFoundHandler())
	defer running.Close()
	stopped := fmt.Sprint("127.0.0.1:", cluster.ReservePortRange(t, 1))
	balancer := StartBalancer(t, stopped, running.Listener.Addr().String())
	client := &http.Client{
		Timeout:   testkit.Deadline,
		Transport: &http.Transport{DisableKeepAlives: true},
	}
	var callers sync.WaitGroup
	for range 50 {
		callers.Go(func() {
			for range 10 {
				resp, err := client.Get(balancer.URL())
				if err != nil {
					t.Errorf("GET through the balancer: %v, want a response of the running target", err)
					return
				}
				resp.Body.Close()
			}
		})
	}
	callers.Wait()
}
