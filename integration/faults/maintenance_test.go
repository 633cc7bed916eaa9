package faults

import (
	"bytes"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// runOperatorCommand runs an operator's command until it succeeds, because a scaler may still be taking the lead.
func runOperatorCommand(t *testing.T, c *cluster.Cluster, args ...string) (out string) {
	t.Helper()
	c.Eventually(time.Minute, strings.Join(args, " "), func() (err error) {
		out, err = harness.RunEdgeCommand(t, []string{"SLIMFAAS_URL=" + c.URL(0)}, args...)
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	return out
}

// countStarts returns how many processes of a function have listened so far.
func countStarts(t *testing.T, rec harness.Records, function string) (n int) {
	t.Helper()
	for _, r := range rec.All(t, function) {
		if r.Phase == "listen" {
			n++
		}
	}
	return n
}

func TestPauseHoldsAcrossRestartsAndWakeAllDoesNot(t *testing.T) {
	harness.LimitedParallel(t)
	rec := harness.NewRecords(t)
	const idleTimeoutAnnotation = "TimeoutSecondBeforeSetReplicasMin"
	stateDir := t.TempDir()
	c := cluster.Start(t, cluster.Options{
		Queues:  1,
		Scalers: 2,
		State:   stateDir,
		Functions: rec.FunctionsYAML(
			harness.Function{
				Name:        "store",
				Annotations: map[string]string{"ReplicasMin": "1", "SubscribeEvents": "changed", "EventsWake": "true"},
			},
			harness.Function{Name: "shop", Annotations: map[string]string{"DependsOn": "store", idleTimeoutAnnotation: "1"}},
			harness.Function{
				Name:        "base",
				Annotations: map[string]string{idleTimeoutAnnotation: "1"},
				Env:         map[string]string{"START_DELAY_MS": "300"},
			},
			harness.Function{Name: "top", Annotations: map[string]string{"DependsOn": "base", idleTimeoutAnnotation: "1"}},
		),
	})
	async := harness.AsyncClient{T: t, Cluster: c, Records: rec}
	expectPausedError := func(method, path, body string, status int) {
		t.Helper()
		got, text, err := c.Do(0, method, path, nil, []byte(body))
		if err != nil || got != status || !bytes.Contains(text, []byte("urn:slimfaas:paused")) {
			t.Errorf("%s %s: want %d and the problem paused, got %d %s, %v", method, path, status, got, text, err)
		}
	}

	// Pausing waits for a running call to finish. The call's three seconds begin once the pause is in effect.
	hold := harness.NewHold(t)
	runningCallErr := make(chan error, 1)
	go func() {
		status, body, err := c.Get(0, "/function/store/?ms=3000"+hold.Query())
		runningCallErr <- harness.CheckStatus(status, http.StatusOK, body, err)
	}()
	hold.WaitForCalls(rec, "store", 1)
	var releaser sync.WaitGroup
	t.Cleanup(releaser.Wait)
	releaser.Go(func() {
		defer hold.Release()
		err := cluster.Poll(t.Context(), testkit.Deadline, func() error {
			status, body, err := c.Get(0, "/function/store/")
			return harness.CheckStatus(status, http.StatusServiceUnavailable, body, err)
		})
		if err != nil {
			t.Errorf("the pause has not reached the edge: %v", err)
		}
	})
	runOperatorCommand(t, c, "pause", "store")
	if err := <-runningCallErr; err != nil || c.Replicas("store") > 0 {
		t.Fatalf("after the pause: %d replicas, and the running call: %v", c.Replicas("store"), err)
	}
	startsBeforePause := countStarts(t, rec, "store")

	id := async.Submit("store", "waits", "", map[string]string{"SlimFaas-Max-Age": "1h"})
	expectPausedError(http.MethodGet, "/function/store/", "", http.StatusServiceUnavailable)
	expectPausedError(http.MethodGet, "/function/shop/", "", http.StatusServiceUnavailable)
	expectPausedError(http.MethodPost, "/wake-function/store", "", http.StatusServiceUnavailable)
	expectPausedError(http.MethodPut, "/scale/store", `{"Replicas":2}`, http.StatusConflict)
	expectPausedError(http.MethodPost, "/restart/store", "", http.StatusConflict)
	for _, path := range []string{"/wake-functions", "/publish-event/changed/"} {
		if _, _, err := c.Do(0, http.MethodPost, path, nil, nil); err != nil {
			t.Error(err)
		}
	}
	for want, args := range map[string][]string{
		"Paused": {"ls"}, `"Paused": true`: {"ls", "--json"}, "store is paused": {"explain", "store"},
	} {
		if out := runOperatorCommand(t, c, args...); !strings.Contains(out, want) {
			t.Errorf("%v does not contain %s:\n%s", args, want, out)
		}
	}

	// The uninstall hook wakes all other functions, and they stay awake under a new leading scaler.
	hookEnv := []string{
		fmt.Sprintf("EDGE_QUEUE_API=http://127.0.0.1:%d", c.Ports()["queue-0"]["api"]),
		"EDGE_SECRETS_DIR=" + filepath.Join(stateDir, "secrets"),
	}
	out, err := harness.RunEdgeCommand(t, hookEnv, "pre-uninstall", "--timeout", "1m")
	if err != nil || !strings.Contains(out, "store is skipped") || !strings.Contains(out, "3 functions ready") {
		t.Fatalf("the hook: %v\n%s", err, out)
	}
	// waitForReason waits until the reason in /explain contains the given text, or lacks it if wantPresent is
	// false. The scaler's epoch, which grows with each new leader, must exceed epochAbove.
	waitForReason := func(function, reason string, wantPresent bool, epochAbove float64) (epoch float64) {
		t.Helper()
		c.Eventually(time.Minute, "the reason of "+function, func() error {
			var explanation struct {
				Reason string
				Epoch  float64
			}
			if async.GetJSON("/explain/"+function, &explanation) != http.StatusOK || explanation.Epoch <= epochAbove ||
				strings.Contains(explanation.Reason, reason) != wantPresent {
				return fmt.Errorf("%w: %+v", harness.ErrConditionNotMet, explanation)
			}
			epoch = explanation.Epoch
			return nil
		})
		return epoch
	}
	firstEpoch := waitForReason("top", "wake-all", true, 0)
	for _, scaler := range []string{"scaler-0", "scaler-1"} {
		c.Signal(scaler, syscall.SIGTERM)
	}
	waitForReason("top", "wake-all", true, firstEpoch)
	runOperatorCommand(t, c, "wake-all", "--undo")
	waitForReason("top", "wake-all", false, 0)
	runOperatorCommand(t, c, "wake-all")

	// After a stop of all programs, functions sleep again but the pause holds.
	c.Stop(syscall.SIGTERM)
	c.Run()
	waitForReason("store", "paused", true, 0)
	waitForReason("top", "it sleeps", true, 0)
	expectPausedError(http.MethodGet, "/function/store/", "", http.StatusServiceUnavailable)
	if n := countStarts(t, rec, "store"); n != startsBeforePause || c.Replicas("store") > 0 {
		t.Errorf("the paused function was started %d times, and has %d replicas", n-startsBeforePause, c.Replicas("store"))
	}

	runOperatorCommand(t, c, "resume", "store")
	if s := async.WaitForFinalState(id, "Succeeded"); s.Tries != 1 {
		t.Errorf("the call that waited: %+v", s)
	}
	status, body, err := c.Get(0, "/function/shop/")
	if err := harness.CheckStatus(status, http.StatusOK, body, err); err != nil {
		t.Errorf("after the resume: %v", err)
	}
}

func TestScalerStartedWithoutMajorityStillWakesAndHonorsPauses(t *testing.T) {
	harness.LimitedParallel(t)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{Functions: rec.FunctionsYAML(
		harness.Function{Name: "paused", Annotations: map[string]string{"ReplicasMin": "1"}}, harness.Function{Name: "cold"},
	)})
	runOperatorCommand(t, c, "pause", "paused")
	c.WaitForAgreement(time.Minute) // the majority that stored the pause need not include queue-0
	defer c.Pause("queue-1")()
	defer c.Pause("queue-2")()
	c.Kill("scaler-0")
	status, body, err := c.Get(0, "/function/cold/")
	if err := harness.CheckStatus(status, http.StatusOK, body, err); err != nil {
		t.Errorf("a cold call: %v", err)
	}
	if n := c.Replicas("paused"); n > 0 {
		t.Errorf("the paused function has %d replicas", n)
	}
}
