package streamapi

import (
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/streams"
)

// JSON has the types of the routes' bodies.
var JSON = httpapi.JSONTypes{
	Responses: map[string]any{
		"POST /publish-stream/{}/…": streams.Published{},
	},
}
