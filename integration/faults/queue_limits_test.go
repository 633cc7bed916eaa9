package faults

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The test fills the quotas of idempotency keys, unfinished calls and bytes in turn, and applies the remedy that doctor
// prints. A warning outlasts its cause by a minute, so a small run waits only once for the last two.
func TestDoctorReportsEachLimitOfTheQueue(t *testing.T) {
	harness.IdleParallel(t)
	isFullSize := harness.NewChaos(t).IsFullSize
	maxKeysFile := filepath.Join(t.TempDir(), "max-keys")
	harness.Must(t, os.WriteFile(maxKeysFile, []byte("100"), 0o600))
	c := cluster.Start(t, cluster.Options{
		State:   mountNodeDisks(t, 256),
		Env:     []string{"EDGE_PUBLIC_ADDRESS=127.0.0.1:0", "QUEUE_MAX_UNFINISHED=1000", "QUEUE_SHARE_PERCENT=5"},
		Prelude: map[string]string{"queue": fmt.Sprintf("export QUEUE_MAX_IDEMPOTENCY_KEYS=$(cat '%s')", maxKeysFile)},
		Functions: harness.NewRecords(t).FunctionsYAML(
			harness.Function{Name: "keyed"}, harness.Function{Name: "many"}, harness.Function{Name: "large"}),
	})
	waitForDoctor(t, c, 0)
	sentCount := 0
	// send repeats a call while the queue is unavailable, as during an election. All attempts have the same key.
	send := func(function string) (status int, response string) {
		t.Helper()
		sentCount++
		header := http.Header{"Slimfaas-Delay": {"1h"}}
		var body []byte
		switch function {
		case "keyed":
			header.Set("Idempotency-Key", strconv.Itoa(sentCount))
		case "large":
			body = make([]byte, 512<<10)
		}
		c.Eventually(testkit.Deadline, "the queue accepts or refuses a call of "+function, func() error {
			gotStatus, text, err := c.Do(0, http.MethodPost, "/async-function/"+function+"/", header, body)
			harness.Must(t, err)
			status, response = gotStatus, string(text)
			if status == http.StatusServiceUnavailable {
				return fmt.Errorf("got %d %s, want 202 or 429", status, response)
			}
			return nil
		})
		return status, response
	}
	fill := func(function, wantLimit string) {
		t.Helper()
		status, response := send(function)
		for i := 0; status == http.StatusAccepted && i < 100; i++ {
			status, response = send(function)
		}
		if status != http.StatusTooManyRequests || !strings.Contains(response, wantLimit) {
			t.Fatalf("call of %s = %d %s, want 429 and %q", function, status, response, wantLimit)
		}
	}
	var refusedAt time.Time
	// Only the leader that has refused a call remembers it, so each attempt causes another refusal.
	fillUntilDoctorSays := func(function, wantLimit string, texts ...string) (report string) {
		t.Helper()
		c.Eventually(testkit.Deadline, fmt.Sprintf("doctor says %q", texts), func() (err error) {
			fill(function, wantLimit)
			refusedAt = time.Now()
			report, err = checkDoctorSays(t, c, texts...)
			return err
		})
		return report
	}
	expectAccepted := func(function string) {
		t.Helper()
		c.Eventually(testkit.Deadline, function+" accepts calls again", func() error {
			status, response := send(function)
			return harness.CheckStatus(status, http.StatusAccepted, []byte(response), nil)
		})
	}

	for range 4 {
		expectAccepted("keyed")
	}
	c.Eventually(testkit.Deadline, "doctor passes with a note about the keys", func() error {
		out, status := runSlimfaas(t, c, "doctor")
		if status != 0 || !strings.Contains(out, "80% of the quota of 5 idempotency keys for keyed") {
			return fmt.Errorf("exit status %d:\n%s", status, out)
		}
		return nil
	})
	fillUntilDoctorSays("keyed", "idempotency keys (QUEUE_MAX_IDEMPOTENCY_KEYS)",
		"the quota of 5 idempotency keys for keyed is reached", "Raise QUEUE_MAX_IDEMPOTENCY_KEYS")
	harness.Must(t, os.WriteFile(maxKeysFile, []byte("1000"), 0o600))
	for _, node := range c.Queues() {
		c.Kill(node)
	}
	harness.WaitForHealthyQueue(c, testkit.Deadline)
	expectAccepted("keyed")
	waitForDoctor(t, c, 0)

	for _, limit := range []struct{ function, name string }{{"many", "unfinished calls"}, {"large", "bytes"}} {
		report := fillUntilDoctorSays(limit.function, "the queue's "+limit.name,
			limit.name+" for "+limit.function+" is reached")
		remedy := regexp.MustCompile("slimfaas (calls " + limit.function + " --\\w+)").FindStringSubmatch(report)
		if remedy == nil {
			t.Fatalf("doctor prints no command that discards the backlog: %s", report)
		}
		c.Eventually(testkit.Deadline, remedy[0]+" succeeds", func() error {
			if out, status := runSlimfaas(t, c, strings.Fields(remedy[1])...); status != 0 {
				return fmt.Errorf("exit status %d, want 0:\n%s", status, out)
			}
			return nil
		})
		expectAccepted(limit.function)
		if isFullSize || limit.function == "large" {
			harness.Sleep(time.Until(refusedAt.Add(time.Minute)))
			waitForDoctor(t, c, 0)
		}
	}
}
