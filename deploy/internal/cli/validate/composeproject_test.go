package validate

import (
	"fmt"
	"strings"
	"testing"
)

// Allocations stand in for time, because they do not depend on the machine's load.
func TestWorkGrowsLinearlyWithComposeServices(t *testing.T) {
	allocations := func(services int) float64 {
		var file strings.Builder
		file.WriteString("services:\n")
		for i := range services {
			fmt.Fprintf(&file, "  f%d:\n    image: nginx\n    labels: {SlimFaas/Function: 'true'}\n", i)
			fmt.Fprintf(&file, "  client%d:\n    image: nginx\n    networks: [n%[1]d]\n    depends_on: [f%[1]d]\n", i)
		}
		return testing.AllocsPerRun(1, func() {
			if report, err := check(t, []byte(file.String())); err != nil || len(report.Functions) != services {
				t.Fatalf("checking %d functions failed: %v", services, err)
			}
		})
	}
	if growth := allocations(200) / allocations(50); growth > 4.4 {
		t.Errorf("4 times the services take %.1f times the allocations, want at most 4.4", growth)
	}
}
