package httpapi

import (
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/shared/callview"
	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/streams"
	"github.com/slimfaas/slimfaas/shared/surface"
)

// responseTypes maps each route to a value of its JSON response type. It omits the responses that the edge
// only relays from the scaler or the queue, because those programs list their own types.
var responseTypes = map[string]any{
	"GET /":                          homeResponse{},
	"GET /status-functions":          []functionStatus{},
	"GET /status-functions-stream":   stateEvent{},
	"GET /status-function/{}":        functionStatus{},
	"GET /async-calls/{}":            callview.Status{},
	"GET /async-calls/{}/details":    callDetails{},
	"GET /activity/{}":               activityResponse{},
	"GET /keep-awake":                hold.Progress{},
	"GET /cluster":                   clusterStatus{},
	"POST /publish-event/{}/…":       []eventResult{},
	"POST /publish-stream/{}/…":      streams.Published{},
	"GET /job/{}":                    []listedRun{},
	"GET /job/{}/{}":                 job.Status{},
	"GET /jobs/status":               []jobStatus{},
	"GET /status-jobs":               []jobStatus{},
	"POST /job/{}":                   idResponse{},
	"GET /job-schedules/{}":          []listedSchedule{},
	"POST /job-schedules/{}":         idResponse{},
	"PUT /scale/{} without a scaler": localFunctionState{},
}

// requestTypes maps each route to a value of its JSON request type.
var requestTypes = map[string]any{
	"PUT /scale/{}":          scaleRequest{},
	"PUT /keep-awake":        keepAwakeRequest{},
	"POST /job/{}":           job.Request{},
	"POST /job-schedules/{}": job.Schedule{},
}

// Surface lists the JSON fields of requests and responses, as part of the API surface. Package surface
// compares this list between releases to detect incompatible changes.
func Surface() (lines []string) {
	for _, route := range slices.Sorted(maps.Keys(responseTypes)) {
		lines = append(lines, surface.DescribeJSON("json "+route, responseTypes[route])...)
	}
	for _, route := range slices.Sorted(maps.Keys(requestTypes)) {
		lines = append(lines, surface.DescribeJSON("body "+route, requestTypes[route])...)
	}
	return lines
}
