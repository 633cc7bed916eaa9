package statusapi

import "github.com/slimfaas/slimfaas/edge/internal/httpapi"

// JSON has the types of the routes' bodies.
var JSON = httpapi.JSONTypes{
	Responses: map[string]any{
		"GET /":                        homeResponse{},
		"GET /status-functions":        []functionStatus{},
		"GET /status-functions-stream": stateEvent{},
		"GET /status-function/{}":      functionStatus{},
	},
}
