package app

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestEachRequestFindsItsHandler(t *testing.T) {
	t.Parallel()
	for want, request := range map[string]*wire.ExplainRequest{
		"status":       {WithStatus: true},
		"query":        {Function: "api", Query: &wire.MetricsQuery{}},
		"list metrics": {Metrics: true},
		"release name": {Function: "job/report", ReleaseTo: new("")},
		"explain job":  {Function: "job/report"},
		"restart":      {Function: "api", Restart: true},
		"check pause":  {Function: "api", CheckPause: true},
		"explain":      {Function: "api"},
	} {
		if op := operationOf(request); op.name != want || op.runsOnStandby != (want == "status") {
			t.Errorf("%v is handled as %q (on a standby: %v), want %q", request, op.name, op.runsOnStandby, want)
		}
	}
}
