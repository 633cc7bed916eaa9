package jobapi

import (
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/job"
)

// JSON has the types of the routes' bodies.
var JSON = httpapi.JSONTypes{
	Responses: map[string]any{
		"GET /job/{}":            []listedRun{},
		"GET /job/{}/{}":         job.Status{},
		"GET /jobs/status":       []jobStatus{},
		"GET /status-jobs":       []jobStatus{},
		"POST /job/{}":           idResponse{},
		"GET /job-schedules/{}":  []listedSchedule{},
		"POST /job-schedules/{}": idResponse{},
	},
	Requests: map[string]any{
		"POST /job/{}":           job.Request{},
		"POST /job-schedules/{}": job.Schedule{},
	},
}
