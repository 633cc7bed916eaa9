package faults

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// At full size, a leader is killed at the start of the due minute, while the function sleeps. In a small run the
// minute has already begun, and both leaders are killed while the call waits for the function to start.
func TestScheduledCallSurvivesLeaderLoss(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	records := harness.NewRecords(t)
	start := harness.NewHold(t)
	cron, since := harness.ScheduleDueNow()
	if chaos.IsFullSize {
		cron = "* * * * *"
		since = time.Now().Add(30 * time.Second).Format(time.RFC3339)
		start.Release()
	}
	c := cluster.Start(t, cluster.Options{
		Scalers: 2,
		Functions: records.FunctionsYAML(harness.Function{
			Name: "shop",
			Env:  start.StartEnv(),
			Annotations: map[string]string{
				"IdleTimeout": "1s", "PathsStartWithVisibility": "Private:/cleanup", "NoWakePaths": "/up=200",
				"Schedules": fmt.Sprintf(
					`[{"Schedule":%q,"Since":%q,"Path":"/cleanup?days=3"},{"Schedule":"never","Path":"/"}]`, cron, since),
			},
		}),
	})
	awaitSchedule := func(description string, isMet func(callview.Schedule) bool) (schedule callview.Schedule) {
		c.Eventually(testkit.Deadline, description, func() error {
			var explanation struct{ Schedules []callview.Schedule }
			_, body, err := c.Get(0, "/explain/shop")
			if err != nil {
				return err
			}
			if json.Unmarshal(body, &explanation) != nil || len(explanation.Schedules) != 1 || !isMet(explanation.Schedules[0]) {
				return fmt.Errorf("the explanation is %s", body)
			}
			schedule = explanation.Schedules[0]
			return nil
		})
		return schedule
	}
	awaitSleep := func() { harness.WaitForReplicas(c, "shop", func(n int) bool { return n == 0 }) }
	for round := range chaos.ChooseSize(1, 2) {
		leaders := []string{c.QueueLeader(0), c.ScalerLeader(0)}
		var due string
		if chaos.IsFullSize {
			awaitSleep()
			due = awaitSchedule("the next time", func(s callview.Schedule) bool { return s.Problem == "" }).NextAt
			dueAt, err := time.Parse(time.RFC3339, due)
			harness.Must(t, err)
			harness.Sleep(time.Until(dueAt) + chaos.RandomDuration(-10*time.Millisecond, 10*time.Millisecond))
			c.Kill(leaders[round])
		} else {
			due = awaitSchedule("the call is queued", func(s callview.Schedule) bool { return s.Last != nil }).Last.DueAt
			harness.KillAll(t, c, leaders...)
			harness.WaitForHealthyQueue(c, testkit.Deadline)
			start.Release()
		}
		awaitSchedule("the call succeeds", func(s callview.Schedule) bool {
			return s.Last != nil && s.Last.DueAt == due && s.Last.State == "Succeeded"
		})
		awaitSleep()
		if counts := harness.WaitForEmptyQueue(c, "shop", testkit.Deadline); int(counts.Accepted) != round+1 {
			t.Fatalf("after %d due times: %+v", round+1, counts)
		}
	}
	requests := records.Requests(t, "shop")
	if len(requests) != chaos.ChooseSize(1, 2) || requests[0].Method+" "+requests[0].URI != "POST /cleanup?days=3" {
		t.Errorf("the function got %+v", requests)
	}
	c.WaitForAgreement(testkit.Deadline)
	c.Eventually(testkit.Deadline, "a monitor gets 200 from the sleeping function", func() error {
		status, body, err := c.Get(0, "/function/shop/up")
		return harness.CheckStatus(status, http.StatusOK, body, err)
	})
	if n := len(records.Requests(t, "shop")); n != len(requests) {
		t.Error("the monitor woke the function")
	}

	cli := harness.NewCLI(t, c)
	t.Log(cli.Run("explain shop", 0, "POST /cleanup?days=3"))
	cli.Run("queue backup saved", 0, "backed up installation")
	cli.Run("queue backup saved", 1, "--force")
	cli.Run("queue inspect saved", 0, "shop")
	if info, err := os.Stat(filepath.Join(cli.Dir, "saved")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the backup: %v, %v", info, err)
	}
}
