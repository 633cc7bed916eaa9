package dockeragent

import (
	"testing"

	"github.com/moby/moby/api/types/container"
)

// The engine's kill event has the signal's number (moby, daemon/kill.go), whereas an image may give its name
// (Dockerfile reference, STOPSIGNAL).
func TestIsTerminationSignal(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		sentSignal, stopSignal string
		want                   bool
	}{
		{"15", "", true}, {"SIGTERM", "", true}, {"9", "SIGWINCH", true},
		{"28", "SIGWINCH", true}, // php:apache, and so WordPress and Nextcloud
		{"28", "WINCH", true}, {"28", "28", true}, {"28", "", false},
		{"37", "SIGRTMIN+3", true}, // systemd
		{"1", "", false}, {"10", "SIGWINCH", false}, {"", "", false}, {"", "nonsense", false},
	} {
		info := &containerInfo{inspected: &container.InspectResponse{Config: &container.Config{StopSignal: c.stopSignal}}}
		if got := isTerminationSignal(c.sentSignal, info); got != c.want {
			t.Errorf("isTerminationSignal(%q) with StopSignal %q = %v", c.sentSignal, c.stopSignal, got)
		}
	}
}
