package local

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestStatusHidesIdleCheckHeaders(t *testing.T) {
	t.Parallel()
	status := wire.LocalStatus{Workloads: []wire.LocalWorkload{{Name: "plain"}, {Annotations: map[string]string{
		function.AnnotationIdleCheck: `{"path": "/", "headers": {"X-Key": "s3cret"}}`, function.AnnotationPort: "8080",
	}}}}
	hideIdleChecks(status)
	text, err := json.Marshal(status)
	if err != nil {
		t.Fatalf("marshaling the status: %v", err)
	}
	if strings.Contains(string(text), "s3cret") {
		t.Errorf("status = %s, want the idle check's header hidden", text)
	}
	if !strings.Contains(string(text), "8080") {
		t.Errorf("status = %s, want it to keep the port 8080", text)
	}
}

func TestStatusPutsIPv6AddressesInBrackets(t *testing.T) {
	t.Parallel()
	for host, want := range map[string]string{"::1": "[::1]:5173", "127.0.0.1": "127.0.0.1:5173"} {
		workload := wire.LocalWorkload{Replicas: []wire.LocalReplica{{Host: host, Port: 5173}}}
		if row := statusRows(wire.LocalStatus{Workloads: []wire.LocalWorkload{workload}})[1]; row[3] != want {
			t.Errorf("got %q, want the address %s", row, want)
		}
	}
}

func TestDedicatedStackIsAbandonedOnlyAfterItsProjectHasLeft(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		usedDirs      []string
		functionCount int
		want          bool
	}{
		"the project is starting":             {usedDirs: []string{"/own"}},
		"the project is running":              {usedDirs: []string{"/own"}, functionCount: 1},
		"the session records no directory":    {usedDirs: []string{""}},
		"the project runs in both stacks":     {usedDirs: []string{"/shared", "/own"}, functionCount: 1},
		"the functions outlive their session": {functionCount: 1},
		"the project was refused":             {want: true},
		"the project has changed stacks":      {usedDirs: []string{"/shared"}, functionCount: 1, want: true},
	} {
		stack := Stack{Dir: "/own", Status: wire.LocalStatus{Workloads: make([]wire.LocalWorkload, c.functionCount)}}
		if got := stack.isAbandoned(c.usedDirs, "/shared"); got != c.want {
			t.Errorf("%s: isAbandoned() = %t, want %t", name, got, c.want)
		}
	}
}
