package asyncapi

import (
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/callview"
)

// JSON has the types of the routes' bodies.
var JSON = httpapi.JSONTypes{
	Responses: map[string]any{
		"GET /async-calls/{}": callview.Status{},
	},
}
