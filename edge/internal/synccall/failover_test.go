package synccall_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/synccall"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The replica has no dial cap here, as when other calls have connected since this call's dial timed out.
func TestTimedOutDialIsRetriedAfterReplicaRecovered(t *testing.T) {
	t.Parallel()
	e := edgetest.Start(t, edgetest.Config{}, testkit.FreeAddresses(t, 1)...)
	app, _ := e.Functions.Get("app")
	for name, c := range map[string]struct {
		timeLeft               time.Duration
		backlogFull, wantLease bool
	}{
		"the dial timed out":      {time.Minute, true, true},
		"the dial was refused":    {time.Minute, false, false},
		"the deadline has passed": {-time.Second, true, false},
	} {
		for _, kind := range []loadreport.Kind{loadreport.Sync, loadreport.NonWaking} {
			deadline := time.Now().Add(c.timeLeft)
			lease, ok := synccall.WaitForLease(e.Calls, t.Context(), app, quota.Caller{}, kind, deadline, c.backlogFull)
			if ok != c.wantLease {
				t.Errorf("%s, load kind %v: got a lease = %v, want %v", name, kind, ok, c.wantLease)
			}
			if ok {
				lease.End()
			}
		}
	}
}
