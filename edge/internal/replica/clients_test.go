package replica

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestWakerIsTheFirstCallerOfTheLastWake(t *testing.T) {
	t.Parallel()
	s := NewSet(loadreport.NewTracker())
	for i, step := range []struct {
		wanted       int32
		wakeLoop     uint32
		caller, want string
	}{
		{0, 0, "10.0.0.1", ""},
		{0, 0, "10.0.0.2", ""},
		{1, 3, "10.0.0.3", "10.0.0.1"},
		{0, 3, "", "10.0.0.1"},
		{1, 4, "", ""}, // woken through another edge
		{0, 4, "::ffff:10.0.0.4", "10.0.0.4"},
		{1, 0, "", ""},
	} {
		s.Apply(&wire.FunctionRecord{Name: "f", Wanted: step.wanted, WakeLoop: step.wakeLoop}, &function.Specification{})
		f, _ := s.Get("f")
		caller, _ := netip.ParseAddr(step.caller)
		f.NoteWakingCall(caller)
		got := ""
		for _, waker := range s.Wakers() {
			got += waker.GetAddress()
		}
		if got != step.want {
			t.Errorf("step %d: got the waker %q, want %q", i, got, step.want)
		}
	}
}

func TestHoldersAreTheClientsOfStandingConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newSlotFixture(t, 0, 0).function()
		for _, c := range []struct {
			kind   ConnectionKind
			client string
		}{{TCP, "10.0.0.2"}, {WebSocket, "10.0.0.1"}, {EventStream, "::ffff:10.0.0.2"}, {Response, "10.0.0.3"}} {
			lease, _ := f.TryLeaseNamedReplica("f-0", loadreport.Sync)
			defer lease.End()
			lease.TrackConnection(c.kind, netip.MustParseAddr(c.client), time.Hour, func() {})
			time.Sleep(time.Second)
		}
		got := ""
		for _, holder := range f.Holders() {
			got += fmt.Sprintln(holder.GetAddress(), holder.GetConnections(), holder.GetAgeMs())
		}
		if want := "10.0.0.2 2 4000\n10.0.0.1 1 3000\n"; got != want {
			t.Errorf("address, connections and age of Holders() = %q, want %q", got, want)
		}
	})
}
