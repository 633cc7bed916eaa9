package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// After an operator's restart no old process may be left, and no caller may notice the restart.
func TestRestartReplacesEveryReplica(t *testing.T) {
	functions := []harness.Function{
		{Name: "single", Annotations: map[string]string{"ReplicasMin": "1"}},
		{Name: "several", Annotations: map[string]string{"ReplicasMin": "3"}},
	}
	runOnSharedCluster(t, functions, func(c *cluster.Cluster, rec harness.Records) {
		for _, f := range functions {
			t.Run(f.Name, func(t *testing.T) {
				t.Parallel()
				replicas, _ := strconv.Atoi(f.Annotations["ReplicasMin"])
				harness.WaitForReadyEverywhere(t, c, f.Name, replicas)
				testRestartUnderLoad(t, c.With(t), rec, f.Name)
			})
		}
	})
}

func testRestartUnderLoad(t *testing.T, c *cluster.Cluster, rec harness.Records, name string) {
	path := "/function/" + name + "/?ms=20"
	servingPIDsFrom := func(firstRequestIndex int) (pids []int) {
		for _, line := range rec.Requests(t, name)[firstRequestIndex:] {
			if !slices.Contains(pids, line.PID) {
				pids = append(pids, line.PID)
			}
		}
		return pids
	}
	stop := make(chan struct{})
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				status, body, err := c.Get(0, path)
				if err := harness.CheckStatus(status, 200, body, err); err != nil {
					t.Errorf("a call during the restart: %v", err)
				}
			}
		})
	}
	stopCallers := sync.OnceFunc(func() { close(stop); callers.Wait() })
	defer stopCallers()
	c.Eventually(30*time.Second, "every replica has calls", func() error {
		if pids := servingPIDsFrom(0); len(pids) < c.Replicas(name) {
			return fmt.Errorf("only %v do", pids)
		}
		return nil
	})
	oldPIDs := servingPIDsFrom(0)
	c.Eventually(30*time.Second, "the restart begins", func() error { // a busy scaler asks the caller to retry
		status, body, err := c.Do(0, http.MethodPost, "/restart/"+name, nil, nil)
		return harness.CheckStatus(status, 200, body, err)
	})
	c.Eventually(60*time.Second, "the restart ends", func() error {
		status, body, err := c.Get(0, "/explain/"+name)
		var explanation struct{ Restarting bool }
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			return err
		}
		if err := json.Unmarshal(body, &explanation); err != nil || explanation.Restarting {
			return fmt.Errorf("%w: %s", harness.ErrConditionNotMet, body)
		}
		return nil
	})
	stopCallers()
	requestsBefore := len(rec.Requests(t, name))
	for range 6 {
		if status, body, err := c.Get(0, path); err != nil || status != 200 {
			t.Errorf("after the restart: %d %s, %v", status, body, err)
		}
	}
	for _, pid := range servingPIDsFrom(requestsBefore) {
		if slices.Contains(oldPIDs, pid) {
			t.Errorf("process %d responds, and was there before the restart: %v", pid, oldPIDs)
		}
	}
	if interrupted := rec.InterruptedRequests(t, name); len(interrupted) > 0 {
		t.Errorf("stopped with calls in flight: %+v", interrupted)
	}
}
