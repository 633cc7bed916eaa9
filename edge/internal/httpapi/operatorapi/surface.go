package operatorapi

import (
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/procstatus"
)

// JSON has the types of the routes' bodies.
var JSON = httpapi.JSONTypes{
	Responses: map[string]any{
		"GET /async-calls/{}/details":    callDetails{},
		"GET /activity/{}":               activityResponse{},
		"GET /keep-awake":                hold.Progress{},
		"DELETE /names/{}":               procstatus.NameRelease{},
		"GET /cluster":                   procstatus.Cluster{},
		"PUT /scale/{} without a scaler": localFunctionState{},
	},
	Requests: map[string]any{
		"PUT /scale/{}":   scaleRequest{},
		"PUT /keep-awake": keepAwakeRequest{},
	},
}
