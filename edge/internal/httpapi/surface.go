package httpapi

import (
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/shared/callview"
	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/surface"
)

// answers are values of the types that routes answer as JSON. The scaler and the queue list their own.
var answers = map[string]any{
	"GET /":                          home{},
	"GET /status-functions":          []functionStatus{},
	"GET /status-functions-stream":   state{},
	"GET /status-function/{}":        functionStatus{},
	"GET /async-calls/{}":            callview.Status{},
	"GET /async-calls/{}/details":    callDetails{},
	"GET /activity/{}":               activity{},
	"GET /keep-awake":                hold.Progress{},
	"GET /cluster":                   clusterStatus{},
	"POST /publish-event/{}/…":       []eventResult{},
	"GET /job/{}":                    []listedRun{},
	"GET /job/{}/{}":                 job.Status{},
	"GET /jobs/status":               []jobStatus{},
	"GET /status-jobs":               []jobStatus{},
	"POST /job/{}":                   scheduleID{},
	"GET /job-schedules/{}":          []listedSchedule{},
	"POST /job-schedules/{}":         scheduleID{},
	"PUT /scale/{} without a scaler": known{},
}

// asked are values of the types that routes read as request bodies.
var asked = map[string]any{
	"PUT /scale/{}":          scaleRequest{},
	"PUT /keep-awake":        keepAwakeRequest{},
	"POST /job/{}":           job.Request{},
	"POST /job-schedules/{}": job.Schedule{},
}

// Surface lists the members of answers and of bodies for package surface.
func Surface() (facts []string) {
	for _, route := range slices.Sorted(maps.Keys(answers)) {
		facts = append(facts, surface.JSON("json "+route, answers[route])...)
	}
	for _, route := range slices.Sorted(maps.Keys(asked)) {
		facts = append(facts, surface.JSON("body "+route, asked[route])...)
	}
	return facts
}
