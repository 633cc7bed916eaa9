package app

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// Dashboards and alerts may still use a metric's former name.
func TestLegacyMetricNamesAreKept(t *testing.T) {
	t.Parallel()
	descs := make(chan *prometheus.Desc, 100)
	collector{}.Describe(descs)
	close(descs)
	var descText strings.Builder
	for desc := range descs {
		descText.WriteString(desc.String())
	}
	for _, name := range []string{"slimfaas_scaler_orchestrator_lists_total",
		"slimfaas_scaler_orchestrator_listingtotal"} {
		if !strings.Contains(descText.String(), `"`+name+`"`) {
			t.Errorf("%s is gone", name)
		}
	}
}
