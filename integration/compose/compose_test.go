//go:build compose

package compose

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestCompose runs all scenarios on one installation, because starting it is slow. Each scenario must leave
// the installation healthy.
func TestCompose(t *testing.T) {
	s := &stack{socket: newDockerSocketProxy(t)}
	if s.docker(t, "network", "ls", "-q", "--filter", "name=^slimfaas$") != "" {
		t.Fatal("SlimFaas runs on this engine, and two of them would fight over the functions: end it with `make down`, " +
			"or take an engine of your own: integration/compose/engine.sh make e2e-compose")
	}
	t.Cleanup(func() {
		if t.Failed() {
			if logs, err := s.tryComposeWithEnv(nil, "logs", "--tail", "40"); err == nil {
				t.Log(logs)
			}
		}
		s.down(t)
	})
	startedAt := time.Now()
	s.up(t)
	eventually(t, "a function responds", func() error { return callHello("fibonacci1") })
	testkit.CheckDuration(t, "from up to the first answer", time.Since(startedAt), 15*time.Second)
	for _, step := range []struct {
		name string
		run  func(*testing.T, *stack)
	}{
		{"README", testReadmeExamples},
		{"Rights", testPrivileges},
		{"Idle", testIdleCost},
		{"Savings", testSavings},
		{"BusyContainers", testIdleCheck},
		{"Mistakes", testMisconfiguredContainers},
		{"Output", testRestrictedOutput},
		{"Wake", testWakeLatency},
		{"Replaced", testOperatorRestart},
		{"FailedRestart", testFailedRestart},
		{"Streams", testWebSocketKeepsAwake},
		{"Groups", testExclusiveGroup},
		{"Jobs", testJobsExample},
		{"Stored", testOldStateFiles},
		{"Backup", testDocumentedRestore},
		{"Rejoin", testDocumentedRejoin},
		{"LostMajority", testLostMajority},
		{"QueueRestarts", testQueueRestarts},
		{"Deaths", testComponentCrashes},
		{"Partition", testQueuePartition},
		{"Users", testRandomUserActions},
		{"EngineRestart", testEngineRestart},
		{"Update", testImageUpdate},
		{"Sweep", testSweep},
	} {
		t.Run(step.name, func(t *testing.T) {
			startedAt := time.Now()
			step.run(t, s)
			t.Logf("took %s", time.Since(startedAt).Round(time.Second))
		})
	}
	// Leave a clone running, to check that docker-driver removes it on shutdown.
	s.wakeReplicas(t, "fibonacci3", 2)
}

// wakeReplicas wakes a function, waits for the given number of replicas and returns their container IDs.
func (s *stack) wakeReplicas(t *testing.T, function string, replicas int) (ids []string) {
	t.Helper()
	if status, respBody, _ := sendIgnoringError(http.MethodPost, edgeURL+"/wake-function/"+function,
		""); status != http.StatusNoContent {
		t.Fatalf("POST /wake-function/%s = %d %s, want 204", function, status, respBody)
	}
	eventually(t, function+" has its replicas", func() error {
		var functionStatus struct{ NumberReady int }
		_, respBody, _ := sendIgnoringError(http.MethodGet, edgeURL+"/status-function/"+function, "")
		ids = s.listContainers(t, function, "running")
		if err := json.Unmarshal([]byte(respBody), &functionStatus); err != nil || functionStatus.NumberReady != replicas ||
			len(ids) != replicas {
			return fmt.Errorf("%d run; %s %w", len(ids), respBody, err)
		}
		return nil
	})
	return ids
}

// testReadmeExamples checks the behavior that README.md and docs/operations/docker.md describe.
func testReadmeExamples(t *testing.T, s *stack) {
	t.Run("its own Compose file", func(t *testing.T) { testDocumentedProject(t, s) })
	t.Run("sleeps and wakes", func(t *testing.T) {
		eventually(t, "the container stops", func() error {
			if ids := s.listContainers(t, "fibonacci1", "running"); len(ids) != 0 {
				return fmt.Errorf("%d run", len(ids))
			}
			return nil
		})
		calledAt := time.Now()
		body := strings.Repeat("held over the wake ", 5<<20/19) // 5 MiB
		status, respBody, _ := sendIgnoringError(http.MethodPost, edgeURL+"/function/fibonacci1/echo", body)
		var echo struct{ Body string }
		if err := json.Unmarshal([]byte(respBody), &echo); status != http.StatusOK || err != nil || echo.Body != body {
			t.Errorf("the call that woke it: %d, %v, %d of %d bytes", status, err, len(echo.Body), len(body))
		}
		t.Logf("figure a cold call with 5 MiB: %s", time.Since(calledAt).Round(time.Millisecond))
	})
	t.Run("async", func(t *testing.T) {
		status, respBody, header := sendIgnoringError(http.MethodPost, edgeURL+"/async-function/fibonacci2/hello/later", "")
		if status != http.StatusAccepted {
			t.Fatalf("POST /async-function/fibonacci2/hello/later = %d %s, want 202", status, respBody)
		}
		if err := waitForCallSuccess(header.Get("SlimFaas-Element-Id")); err != nil {
			t.Error(err)
		}
	})
	t.Run("an event reaches two replicas, one of them a clone", func(t *testing.T) {
		s.wakeReplicas(t, "fibonacci3", 2)
		eventually(t, "both replicas get the event", func() error {
			_, respBody, _ := sendIgnoringError(http.MethodPost, edgeURL+"/publish-event/fibo-public/events",
				`{"a":1}`, "Prefer",
				"return=representation")
			var deliveries []struct{ Status int }
			if err := json.Unmarshal([]byte(respBody), &deliveries); err != nil || len(deliveries) != 2 {
				return fmt.Errorf("%w: %s", err, respBody)
			}
			return nil
		})
	})
	t.Run("private functions and operator routes are hidden on the public port", func(t *testing.T) {
		if status, _, _ := sendIgnoringError(http.MethodGet, edgeURL+"/function/fibonacci4/hello/x",
			""); status != http.StatusNotFound {
			t.Errorf("a private function: %d", status)
		}
		if status, _, _ := sendIgnoringError(http.MethodGet, edgeURL+"/explain/fibonacci4",
			""); status != http.StatusNotFound {
			t.Errorf("explain on the public port: %d", status)
		}
		s.fetchExplanationJSON(t, "fibonacci4")
	})
	t.Run("the public port redirects browsers to the dashboard", func(t *testing.T) {
		_, page, _ := sendIgnoringError(http.MethodGet, operatorURL, "", "Accept", "text/html")
		for _, edge := range []string{edgeURL, secondEdgeURL} {
			status, redirectedPage, _ := sendIgnoringError(http.MethodGet, edge, "", "Accept", "text/html")
			if status != http.StatusOK {
				t.Errorf("GET %s as a browser = %d %s, want 200", edge, status, redirectedPage)
			} else if redirectedPage != page {
				t.Errorf("GET %s as a browser = %s, want the page of %s", edge, redirectedPage, operatorURL)
			}
		}
		_, respBody, _ := sendIgnoringError(http.MethodGet, operatorURL+"/activity/fibonacci1", "")
		if !strings.Contains(respBody, `"Public":{"Port":30021}`) {
			t.Errorf("the dashboard does not report the published port: %s", respBody)
		}
	})
	t.Run("a second up keeps running replicas", func(t *testing.T) {
		before := s.wakeReplicas(t, "fibonacci3", 2)
		s.up(t)
		if after := s.listContainers(t, "fibonacci3", "running"); !slices.Equal(after, before) {
			t.Errorf("running containers of fibonacci3 = %s, want the same as before, %s", after, before)
		}
	})
}

// waitForCallSuccess waits for an async call to finish and returns an error unless it succeeded.
func waitForCallSuccess(id string) error {
	var call struct{ State string }
	_, respBody, _, err := sendRequest(http.MethodGet, edgeURL+"/async-calls/"+id+"?wait=50s", "")
	if err == nil {
		err = json.Unmarshal([]byte(respBody), &call)
	}
	if err == nil && call.State != "Succeeded" {
		err = fmt.Errorf("async call %s: %s", id, respBody)
	}
	return err
}

// testImageUpdate checks that replicas, clones included, keep running while SlimFaas is updated to new
// images.
func testImageUpdate(t *testing.T, s *stack) {
	testkit.SkipIfShort(t)
	before := s.wakeReplicas(t, "fibonacci3", 2)
	startTimes := func() (times []string) {
		for _, id := range before {
			times = append(times, s.inspect(t, id).State.StartedAt)
		}
		return times
	}
	startedBefore := startTimes()
	for _, program := range []string{"edge", "queue", "scaler"} {
		image := "slimfaas/" + program + ":dev"
		oldImageID := s.docker(t, "image", "inspect", "-f", "{{.Id}}", image)
		t.Cleanup(func() { s.docker(t, "tag", oldImageID, image) })
		container := s.docker(t, "create", image)
		s.docker(t, "commit", "--change", "LABEL build=next", container, image)
		s.docker(t, "rm", container)
	}
	startedAt := time.Now()
	s.up(t)
	eventually(t, "the new edges respond", func() error { return callHello("fibonacci3") })
	t.Logf("figure from up with new images to the first answer: %s", time.Since(startedAt).Round(time.Millisecond))
	s.waitUntilHealthy(t)
	if after := s.wakeReplicas(t, "fibonacci3", 2); !slices.Equal(after, before) {
		t.Errorf("containers of fibonacci3 = %s, want the same as before, %s", after, before)
	} else if startedAfter := startTimes(); !slices.Equal(startedAfter, startedBefore) {
		t.Errorf("start times of fibonacci3 = %v, want the same as before, %v", startedAfter, startedBefore)
	}
}

// testSweep checks that `docker-driver sweep`, which removes orphaned clones, leaves them alone while the
// installation runs and removes them once it has been killed.
func testSweep(t *testing.T, s *stack) {
	testkit.SkipIfShort(t)
	listClones := func() []string {
		return strings.Fields(s.docker(t, "ps", "-aq", "--filter", "label=slimfaas.io/clone-of"))
	}
	s.wakeReplicas(t, "fibonacci3", 2)
	sweepArgs := []string{"run", "--rm", "--no-deps", "docker-driver", "docker-driver", "sweep"}
	if output := s.compose(t, sweepArgs...); !strings.Contains(output, "removed 0 ") {
		t.Errorf("sweep removed a clone that a running docker-driver manages: %s", output)
	}
	// `kill` fails on a container that has just stopped, as a function does when it goes to sleep.
	s.compose(t, "kill", "docker-driver", "scaler", "edge", "queue-0", "queue-1", "queue-2")
	s.compose(t, "stop")
	if remaining := listClones(); len(remaining) != 1 {
		t.Fatalf("clones before the sweep = %s, want one", remaining)
	}
	if output := s.compose(t, sweepArgs...); !strings.Contains(output, "removed 1 ") {
		t.Errorf(`output of the sweep = %q, want "removed 1 " in it`, output)
	}
	if remaining := listClones(); len(remaining) != 0 {
		t.Errorf("clones after the sweep = %s, want none", remaining)
	}
	s.up(t)
	eventually(t, "a function responds", func() error { return callHello("fibonacci1") })
}
