package statusapi

import (
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/procstatus"
)

// JSON has the types of the routes' bodies.
var JSON = httpapi.JSONTypes{
	Responses: map[string]any{
		"GET /":                        procstatus.Overview{},
		"GET /status-functions":        []procstatus.FunctionStatus{},
		"GET /status-functions-stream": stateEvent{},
		"GET /status-function/{}":      procstatus.FunctionStatus{},
	},
}
