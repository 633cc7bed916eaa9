package harness

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// RunStatus is the state of a run, as returned by /job/{name}/{id}.
type RunStatus struct {
	ID       string `json:"Id"`
	Name     string
	State    string
	Attempts int
	ExitCode *int
	Reason   *string
	Output   *string
}

// JobClient starts job runs through the first edge and follows their state.
type JobClient struct {
	T       *testing.T
	Cluster *cluster.Cluster
}

// Do sends a JSON request and returns the response status. It decodes the response body into out, unless
// that is nil.
func (j JobClient) Do(method, path, body string, out any) int {
	j.T.Helper()
	status, respBody, err := j.Cluster.Do(0, method, path, JSONHeader, []byte(body))
	if err != nil {
		j.T.Fatalf("%s %s: %v", method, path, err)
	}
	if out != nil {
		if err := json.Unmarshal(respBody, out); err != nil {
			j.T.Fatalf("%s %s returned %d %s: %v", method, path, status, respBody, err)
		}
	}
	return status
}

// StartRun submits a run of the named job and returns the run's id.
func (j JobClient) StartRun(jobName, body string) (id string) {
	j.T.Helper()
	var accepted struct {
		ID string `json:"Id"`
	}
	if status := j.Do(http.MethodPost, "/job/"+jobName, body, &accepted); status != http.StatusAccepted ||
		accepted.ID == "" {
		j.T.Fatalf("starting %s with %s: %d", jobName, body, status)
	}
	return accepted.ID
}

// StartRunWithRetry submits a run with an idempotency key, and retries until the run is accepted.
func (j JobClient) StartRunWithRetry(jobName, body string) (id string) {
	j.T.Helper()
	header := JSONHeader.Clone()
	header.Set("Idempotency-Key", rand.Text())
	j.Cluster.Eventually(30*time.Second, "a run of "+jobName+" is accepted", func() error {
		status, respBody, err := j.Cluster.Do(0, http.MethodPost, "/job/"+jobName, header, []byte(body))
		if err := CheckStatus(status, http.StatusAccepted, respBody, err); err != nil {
			return err
		}
		var accepted struct {
			ID string `json:"Id"`
		}
		err = json.Unmarshal(respBody, &accepted)
		id = accepted.ID
		return err
	})
	return id
}

// WaitForJob waits until the job's definition has reached the edge, so that runs can be submitted.
func (j JobClient) WaitForJob(jobName string) {
	j.T.Helper()
	j.Cluster.Eventually(10*time.Second, jobName+" is known", func() error {
		if status, respBody, err := j.Cluster.Get(0, "/job/"+jobName); status != http.StatusOK {
			return fmt.Errorf("%d %s %w", status, respBody, err)
		}
		return nil
	})
}

// WaitForRun waits until a run is in one of the given states, and returns its status.
func (j JobClient) WaitForRun(jobName, id string, wantStates ...string) (run RunStatus) {
	j.T.Helper()
	j.Cluster.Eventually(60*time.Second, fmt.Sprintf("run %s of %s is %v", id, jobName, wantStates), func() error {
		run = RunStatus{}
		if status := j.Do(http.MethodGet, "/job/"+jobName+"/"+id+"?wait=2s", "", &run); status != http.StatusOK ||
			!slices.Contains(wantStates, run.State) {
			return fmt.Errorf("it is %d %+v", status, run)
		}
		return nil
	})
	return run
}
