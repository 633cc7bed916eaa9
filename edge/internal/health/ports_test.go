package health

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/portview"
)

func TestDoctorListsExposedTCPPorts(t *testing.T) {
	t.Parallel()
	ports := []FunctionPort{
		{"web", portview.Port{Port: 80, Protocol: portview.HTTP}},
		{"cache", portview.Port{Port: 6379, Protocol: portview.TCP}},
		{"git", portview.Port{Port: 2222, Protocol: portview.TCP, AllowFrom: []string{"0.0.0.0/0", "::/0"}}},
		{"db", portview.Port{Port: 21000, Protocol: portview.TCP, Service: "pg:5432", AllowFrom: []string{"10.0.0.0/8"}}},
	}
	for count, want := range map[int]string{
		1: "", 2: "1 for internal callers only",
		4: "2 of 3 exposed: 2222/tcp of git to everyone; pg:5432/tcp of db to 10.0.0.0/8",
	} {
		got := ""
		for _, check := range Diagnose(&Installation{Ports: ports[:count]}, time.Now()) {
			if check.Name == "tcp ports" {
				got = check.Summary
			}
		}
		if got != want {
			t.Errorf("with %d ports: %q, want %q", count, got, want)
		}
	}
}
