package stackdir

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

// WritePrometheusTargets writes the metrics addresses of SlimFaas' own processes to a file for Prometheus'
// file_sd_configs. assignedPorts is keyed by process name and then by listener name; the listener "admin"
// serves the metrics.
func (s Dir) WritePrometheusTargets(assignedPorts ports.Assignments) error {
	type target struct {
		Targets []string          `json:"targets"`
		Labels  map[string]string `json:"labels"`
	}
	var targets []target
	for _, process := range slices.Sorted(maps.Keys(assignedPorts)) {
		if port := assignedPorts[process]["admin"]; port > 0 {
			targets = append(targets, target{
				[]string{fmt.Sprintf("127.0.0.1:%d", port)}, map[string]string{"instance": process},
			})
		}
	}
	content, err := json.Marshal(targets)
	if err != nil {
		return fmt.Errorf("encoding the targets for Prometheus: %w", err)
	}
	// The file is world-readable, because Prometheus may run as another user.
	if err := os.WriteFile(s.Path("prometheus.json"), content, 0o644); err != nil {
		return fmt.Errorf("writing the targets for Prometheus: %w", err)
	}
	return nil
}
