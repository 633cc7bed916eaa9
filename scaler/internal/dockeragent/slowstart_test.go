package dockeragent

import (
	"net"
	"net/netip"
	"strconv"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestUnhealthyDependencyMayBeSlow(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		result     container.HealthcheckResult
		age        time.Duration
		wasReady   bool
		wantFailed bool
	}{
		"its check fails":         {result: container.HealthcheckResult{ExitCode: 1}},
		"its check times out":     {result: container.HealthcheckResult{ExitCode: -1, Output: "Health check exceeded timeout (5s)"}},
		"its check cannot run":    {result: container.HealthcheckResult{ExitCode: -1, Output: "OCI runtime exec failed"}, wantFailed: true},
		"its command is missing":  {result: container.HealthcheckResult{ExitCode: 127}, wantFailed: true},
		"a minute has passed":     {result: container.HealthcheckResult{ExitCode: 1}, age: time.Minute, wantFailed: true},
		"it has been ready first": {result: container.HealthcheckResult{ExitCode: 1}, wasReady: true, wantFailed: true},
	} {
		d := newInertDriver(t)
		observe(d, appContainer(0, "db"+awaitsStart, false))
		db := databaseWithHealth(container.Healthy)
		db.State.StartedAt = time.Now().Add(-c.age).Format(time.RFC3339Nano)
		if c.wasReady {
			observe(d, db)
		}
		db.State.Health.Status = container.Unhealthy
		db.State.Health.Log = []*container.HealthcheckResult{&c.result}
		d.mu.Lock()
		observe(d, db)
		d.mu.Unlock()
		if got := d.publishedState.Workload("db").FailedFor; (len(got) > 0) != c.wantFailed {
			t.Errorf("%s: FailedFor = %q, want a failure: %v", name, got, c.wantFailed)
		}
	}
}

// The engine sends no event for either.
func TestUnhealthyDependencyFailsWhenItsPortOpensOrItsTimeIsUp(t *testing.T) {
	t.Parallel()
	listener := must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close()
	for _, isPortOpen := range []bool{true, false} {
		d := newInertDriver(t)
		d.rootCtx = t.Context()
		db := databaseWithHealth(container.Unhealthy)
		db.State.Health.Log = nil
		if isPortOpen {
			db.State.StartedAt = time.Now().Add(time.Hour).Format(time.RFC3339Nano) // its time is never up
			db.Config.Labels[function.AnnotationPort] = strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
			db.NetworkSettings.Networks["proxy"] = db.NetworkSettings.Networks["own"]
			db.NetworkSettings.Networks["proxy"].IPAddress = netip.MustParseAddr("127.0.0.1")
		} else {
			db.State.StartedAt = time.Now().Add(time.Second/4 - time.Minute).Format(time.RFC3339Nano)
		}
		d.mu.Lock()
		observe(d, appContainer(0, "db"+awaitsStart, false), db)
		d.mu.Unlock()
		testkit.Eventually(t, testkit.Deadline, "db has failed for app", func() bool {
			return len(d.publishedState.Workload("db").FailedFor) > 0
		})
	}
}
