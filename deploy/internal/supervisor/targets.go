package supervisor

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

// targets writes where the programs show their metrics, into a file of the format that Prometheus watches (file_sd_configs).
func (s state) targets(book ports.Assignments) error {
	type target struct {
		Targets []string          `json:"targets"`
		Labels  map[string]string `json:"labels"`
	}
	var all []target
	for _, process := range slices.Sorted(maps.Keys(book)) {
		if port := book[process]["admin"]; port > 0 {
			all = append(all, target{[]string{fmt.Sprintf("127.0.0.1:%d", port)}, map[string]string{"instance": process}})
		}
	}
	content, err := json.Marshal(all)
	if err != nil {
		return fmt.Errorf("encoding the targets for Prometheus: %w", err)
	}
	if err := os.WriteFile(s.path("prometheus.json"), content, 0o644); err != nil { //nolint:gosec // Prometheus may be another user
		return fmt.Errorf("writing the targets for Prometheus: %w", err)
	}
	return nil
}
