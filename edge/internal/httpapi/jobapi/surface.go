package jobapi

import (
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/procstatus"
)

// JSON has the types of the routes' bodies.
var JSON = httpapi.JSONTypes{
	Responses: map[string]any{
		"GET /job/{}":            []procstatus.ListedRun{},
		"GET /job/{}/{}":         job.Status{},
		"GET /jobs/status":       []procstatus.JobStatus{},
		"GET /status-jobs":       []procstatus.JobStatus{},
		"POST /job/{}":           idResponse{},
		"GET /job-schedules/{}":  []listedSchedule{},
		"POST /job-schedules/{}": idResponse{},
	},
	Requests: map[string]any{
		"POST /job/{}":           job.Request{},
		"POST /job-schedules/{}": job.Schedule{},
	},
}
