package workload

import (
	"log/slog"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestOrchestratorsRefusalTakesPrecedenceOverAge(t *testing.T) {
	const host, port = "notes.example.com", 6379
	claimant := func(name string, isRefused bool) orchestrator.Workload {
		w := orchestrator.Workload{Key: name, Name: name, Annotations: map[string]string{
			function.AnnotationFunction: "true",
			function.AnnotationHost:     host,
			function.AnnotationListen:   "6379/tcp",
		}}
		if isRefused {
			w.RefusedHosts = map[string]string{host: "it is kept"}
			w.RefusedPorts = map[int]string{port: "it is kept"}
		}
		return w
	}
	s := New(time.Now, slog.New(slog.DiscardHandler))
	for _, owner := range []string{"production", "", "copy", "production"} {
		s.Reset([]orchestrator.Workload{claimant("copy", owner != "copy"), claimant("production", owner != "production")}, nil)
		for name, f := range s.Snapshot().Functions {
			want := name == owner
			if f.Spec.OwnsHost(host) != want || (len(f.Ports) == 1) != want || (len(f.Warnings) == 0) != want {
				t.Errorf("%s has the hosts %q, the ports %v and the warnings %q, want %q to be the owner",
					name, f.Spec.Hosts, f.Ports, f.Warnings, owner)
			}
		}
	}
}
