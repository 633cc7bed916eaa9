package app

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// Dashboards and alerts may still use a metric's former name.
func TestLegacyMetricNamesAreKept(t *testing.T) {
	t.Parallel()
	described := make(chan *prometheus.Desc, 100)
	collector{}.Describe(described)
	close(described)
	var all strings.Builder
	for desc := range described {
		all.WriteString(desc.String())
	}
	for _, name := range []string{"slimfaas_scaler_orchestrator_lists_total",
		"slimfaas_scaler_orchestrator_listingtotal"} {
		if !strings.Contains(all.String(), `"`+name+`"`) {
			t.Errorf("%s is gone", name)
		}
	}
}
