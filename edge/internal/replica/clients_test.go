package replica

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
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
		s.Apply(&wire.FunctionRecord{Name: "f", DesiredReplicas: step.wanted, WakeLoop: step.wakeLoop}, &function.Specification{})
		f, _ := s.Get("f")
		if step.caller != "" {
			f.NoteCall(Call{At: time.Now(), Client: netip.MustParseAddr(step.caller)})
		}
		got := ""
		for _, waker := range s.Wakers() {
			got += waker.GetAddress()
		}
		if got != step.want {
			t.Errorf("step %d: got the waker %q, want %q", i, got, step.want)
		}
	}
}

func TestWakingCallAndLastCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewSet(loadreport.NewTracker())
		for _, step := range []struct {
			after                    time.Duration
			wanted                   int32
			pausedBy                 string
			path, wantWake, wantLast string
		}{
			{0, 0, "", "/gives-up", "/gives-up", "/gives-up"},
			{time.Minute, 0, "", "/wakes", "/wakes", "/wakes"},
			{time.Second, 0, "", "/waits", "/wakes", "/waits"},
			{999 * time.Millisecond, 1, "", "/too-soon", "/wakes", "/waits"},
			{time.Millisecond, 1, "", "/keeps-awake", "/wakes", "/keeps-awake"},
			{time.Minute, 0, "f", "/paused", "/wakes", "/paused"},
			{time.Millisecond, 0, "", "/wakes-again", "/wakes-again", "/wakes-again"},
		} {
			synctest.Sleep(step.after)
			s.Apply(&wire.FunctionRecord{Name: "f", DesiredReplicas: step.wanted, PausedBy: step.pausedBy}, &function.Specification{})
			f, _ := s.Get("f")
			f.NoteCall(Call{At: time.Now(), Request: &http.Request{}, Path: step.path})
			if wake, last := f.WakingCall().GetPath(), f.LastCall().GetPath(); wake != step.wantWake || last != step.wantLast {
				t.Errorf("after %s: waking call %s and last call %s, want %s and %s",
					step.path, wake, last, step.wantWake, step.wantLast)
			}
		}
	})
}

func TestCallersTextIsShortAndPrintable(t *testing.T) {
	t.Parallel()
	f := newSlotFixture(t, 0, 0).function()
	request := &http.Request{Method: "GET", Header: http.Header{"User-Agent": {"a\x1b[2J\u009b\u202e\xff"}}}
	f.NoteCall(Call{At: time.Now(), Request: request, Path: strings.Repeat("/long", 10_000)})
	if got, want := f.LastCall().GetUserAgent(), `a\x1b[2J\u009b\u202e`+"\uFFFD"; got != want {
		t.Errorf("user agent = %q, want %q", got, want)
	}
	if got, want := len(f.LastCall().GetPath()), maxNotedBytes+len("…"); got > want {
		t.Errorf("the path has %d bytes, want at most %d", got, want)
	}
}

// BenchmarkNoteCall measures what NoteCall adds to each request to an awake function.
func BenchmarkNoteCall(b *testing.B) {
	s := NewSet(loadreport.NewTracker())
	s.Apply(&wire.FunctionRecord{Name: "f", DesiredReplicas: 1}, &function.Specification{})
	f, _ := s.Get("f")
	request := &http.Request{Method: "GET", Header: http.Header{"User-Agent": {"curl/8.5.0"}}}
	client := netip.MustParseAddr("10.0.0.1")
	now := time.Now()
	b.ReportAllocs()
	for b.Loop() {
		f.NoteCall(Call{Kind: function.ActivityRequest, At: now, Client: client, Request: request, Path: "/items"})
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
