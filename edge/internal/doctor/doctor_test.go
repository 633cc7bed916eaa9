package doctor

import (
	"fmt"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestClockOffsetExcludesTheRoundTrip(t *testing.T) {
	t.Parallel()
	sentAt := time.Unix(1_800_000_000, 0)
	for clockAfterSend, want := range map[time.Duration]time.Duration{
		-time.Minute: -time.Minute, 0: 0, 10 * time.Second: 0, time.Minute: 50 * time.Second,
	} {
		status := &wire.ProcessStatus{NowUnixMs: sentAt.Add(clockAfterSend).UnixMilli()}
		if got := newProcess(health.Edge, status, sentAt, sentAt.Add(10*time.Second)).ClockOffset; got != want {
			t.Errorf("clock %s after the request: offset %s, want %s", clockAfterSend, got, want)
		}
	}
}

func TestAddMissingAddsEachSilentProcessOnce(t *testing.T) {
	t.Parallel()
	replied := []health.Process{{Name: "a", Status: &wire.ProcessStatus{}}}
	for want, expected := range map[string][]string{
		"[a:true]":                 nil,
		"[a:true b:false]":         {"b", "a", "b"},
		"[a:true b:false c:false]": {"c", "b"},
	} {
		var got []string
		for _, p := range addMissing(replied, health.Edge, expected) {
			got = append(got, fmt.Sprint(p.Name, ":", p.Status != nil))
		}
		if fmt.Sprint(got) != want {
			t.Errorf("expecting %v: got %v, want %s", expected, got, want)
		}
	}
}
