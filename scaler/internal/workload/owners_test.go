package workload

import (
	"log/slog"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestStoredOwnersKeepHostsAndPorts(t *testing.T) {
	ownedBy := func(name string) orchestrator.Owners {
		return orchestrator.Owners{Hosts: map[string]string{"notes.example.com": name}, Ports: map[int]string{6379: name}}
	}
	var workloads []orchestrator.Workload
	for _, name := range []string{"copy", "production"} {
		annotations := map[string]string{
			function.AnnotationFunction: "true",
			function.AnnotationHost:     "notes.example.com",
			function.AnnotationListen:   "6379/tcp",
		}
		workloads = append(workloads, orchestrator.Workload{Key: name, Name: name, Annotations: annotations})
	}
	for name, c := range map[string]struct {
		storedAtEachConnect []orchestrator.Owners
		want                string
	}{
		"nothing is stored":        {[]orchestrator.Owners{{}}, "copy"},
		"the owner is stored":      {[]orchestrator.Owners{ownedBy("production")}, "production"},
		"the stored owner is gone": {[]orchestrator.Owners{ownedBy("gone")}, "copy"},
		"the store is outdated":    {[]orchestrator.Owners{ownedBy("production"), ownedBy("copy")}, "production"},
	} {
		s := New(time.Now, slog.New(slog.DiscardHandler))
		for _, stored := range c.storedAtEachConnect {
			s.RestoreOwners(stored)
			s.Snapshot() // another goroutine may take one at any time
			s.Reset(workloads, nil)
		}
		if got := s.Snapshot().Owners; !got.Equal(ownedBy(c.want)) {
			t.Errorf("%s: owners = %v, want %s for both", name, got, c.want)
		}
	}
}
