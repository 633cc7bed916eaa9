// Package jobapi serves the routes for jobs, their runs and their schedules.
package jobapi

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"mime"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Queue is the part of *queueclient.Client that the job routes use.
type Queue interface {
	ChangeJobs(context.Context, []*wire.JobChange) ([]*wire.OpResult, error)
	GetJobRun(context.Context, *wire.GetJobRunRequest) (*wire.GetJobRunResponse, error)
	ListJobRuns(context.Context, *wire.ListJobRunsRequest) (*wire.ListJobRunsResponse, error)
	// ListJobs lists the jobs, or resolves one name if the request has a Lookup.
	ListJobs(context.Context, *wire.ListJobsRequest) (*wire.ListJobsResponse, error)
	ListJobSchedules(context.Context, *wire.ListJobSchedulesRequest) (*wire.ListJobSchedulesResponse, error)
}

// Routes serves the routes for jobs and their schedules.
type Routes struct {
	Queue         Queue
	LongPollSlots *quota.Pool // limits the requests that wait for a run to finish
	Log           *slog.Logger
	api           *httpapi.API
}

// Register registers /job, /jobs/status and /job-schedules.
func Register(api *httpapi.API, routes Routes) {
	routes.api = api
	api.Handle(route.Job, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		ref, ok := routes.resolveJob(w, r, info)
		switch {
		case !ok:
		case r.Method == http.MethodPost:
			routes.submitRun(w, r, info, ref)
		default:
			routes.listRuns(w, r, info, ref.resolved)
		}
	})
	api.Handle(route.JobRun, routes.serveRun)
	api.Handle(route.JobCancel, routes.serveRun)
	api.Handle(route.JobsStatus, routes.serveJobsStatus)
	routes.registerScheduleRoutes()
}

// serveRun serves the routes of one run.
func (j Routes) serveRun(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	jobName, ok := j.checkName(w, r, info)
	if !ok {
		return
	}
	id, err := callid.Parse(info.Params[0])
	switch {
	case err != nil:
		httpapi.Refuse(w, validate.NotFound()) // no run has such an id
	case info.Family == route.JobCancel || r.Method == http.MethodDelete:
		j.cancelRun(w, r, info, jobName, id)
	default:
		j.serveRunStatus(w, r, info, jobName, id)
	}
}

// readJSONBody reads a JSON request body. On failure it writes the error response, which may quote example,
// and returns false.
func readJSONBody(w http.ResponseWriter, r *http.Request, example string) (body []byte, ok bool) {
	// Require application/json, for which browsers send a CORS preflight. They send other content types
	// without one, so any web page could otherwise start a job on its visitor's laptop.
	if mediaType, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil ||
		mediaType != "application/json" {
		httpapi.Refuse(w, validate.Refusal{
			Status: http.StatusUnsupportedMediaType,
			Type:   "not-json",
			Title:  "JSON body required",
			Detail: "Send Content-Type: application/json and a body such as " + example + ".",
		})
		return nil, false
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, job.MaxRequestBytes))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		problem.Write(w, storedrequest.Limit{Bytes: job.MaxRequestBytes}.TooLargeProblem())
		return nil, false
	}
	if err != nil {
		httpapi.WriteBadRequest(w, "The request body was incomplete. The request was not processed.")
		return nil, false
	}
	return body, true
}

// submitRun enqueues a run. The queue validates the request against the job's configuration.
func (j Routes) submitRun(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, ref jobRef) {
	body, ok := readJSONBody(w, r, `{"Args":["42"]} or {}`)
	if !ok {
		return
	}
	httpapi.WarnAboutOrderingKey(w, r)
	options, err := storedrequest.ParseCallOptions(r.Header)
	if err != nil || options.Delay != 0 || options.MaxAge != 0 || options.ResultTTL != 0 {
		httpapi.WriteBadRequest(w,
			"Of the async call headers, jobs support only Idempotency-Key, with a single value of at most 200 bytes.")
		return
	}
	id := callid.New()
	submit := &wire.JobSubmit{Id: id[:], Job: ref.resolved, Request: info.ProjectPort.TranslateJobRequest(body)}
	submit.CallerKind, submit.Neighbor = info.Caller.JobCaller(info.Action(r.Method))
	if options.IdempotencyKey != "" {
		hash := sha256.Sum256(body)
		submit.IdempotencyKey = options.IdempotencyKey
		submit.RequestHash = hash[:wire.RequestHashSize]
		callerID := info.CallerID(r)
		submit.Caller = callerID[:]
	}
	change := &wire.JobChange{Change: &wire.JobChange_Submit{Submit: submit}}
	result, err := j.applyChange(r, change)
	isRefused := result.GetCode() == wire.Code_CODE_NOT_FOUND || result.GetCode() == wire.Code_CODE_INVALID
	if isRefused && j.becomesInternal(r, info, submit.GetCallerKind()) {
		submit.CallerKind, submit.Neighbor = info.Caller.JobCaller(info.Action(r.Method))
		result, err = j.applyChange(r, change)
	}
	switch {
	case err != nil:
		if !errors.Is(err, queueclient.ErrNotApplied) {
			w.Header()[storedrequest.HeaderCallID] = []string{id.String()}
		}
		j.writeQueueError(w, changeProblems("The queue did not confirm the job run, so it may or may not exist. "+
			"Check GET /job/{name}/"+id.String()+" before you retry."), err)
	case result.GetCode() == wire.Code_CODE_CONFLICT:
		problem.Write(w, problem.Problem{
			Type:   "urn:slimfaas:idempotency-key-reused",
			Title:  "Idempotency key reused",
			Status: http.StatusUnprocessableEntity,
			Detail: "No run was started: in the last 24 hours, this job received a different request with the same " +
				"Idempotency-Key. Use a new key for each new request.",
		})
	case result.GetCode() != wire.Code_CODE_OK:
		problem.Write(w, problem.FromCode(result.GetCode(), "No run was started: "+result.GetDetail()+"."))
	default:
		warnOfUnknownField(w, body, &job.Request{})
		if len(result.GetId()) == len(id) && callid.ID(result.GetId()) != id {
			httpapi.MarkDuplicate(w)
			id = callid.ID(result.GetId()) // the id of the first run with this idempotency key
		}
		w.Header()[storedrequest.HeaderCallID] = []string{id.String()}
		w.Header().Set("Content-Type", "application/json; charset=utf-8")
		w.Header().Set("Location", "/job/"+ref.requested+"/"+id.String())
		w.WriteHeader(http.StatusAccepted)
		_, _ = io.WriteString(w, `{"Id":"`+id.String()+`"}`) // fails only if the caller is gone
	}
}

// becomesInternal reports whether a caller that the queue has refused as external turns out to be a new replica or job
// run. Requests about runs wait only after a refusal, or else each starting run would delay its caller's next request.
func (j Routes) becomesInternal(r *http.Request, info *httpapi.RequestInfo, refusedAs wire.CallerKind) bool {
	if refusedAs == wire.CallerKind_CALLER_KIND_INTERNAL {
		return false
	}
	j.api.AwaitAddress(r, info)
	return info.Caller.Kind() == wire.CallerKind_CALLER_KIND_INTERNAL
}

// awaitCaller identifies the caller of a request whose result depends on it even without a refusal.
func (j Routes) awaitCaller(r *http.Request, info *httpapi.RequestInfo) (wire.CallerKind, *wire.JobNeighbor) {
	action := info.Action(r.Method)
	if kind, _ := info.Caller.JobCaller(action); kind != wire.CallerKind_CALLER_KIND_INTERNAL {
		j.api.AwaitAddress(r, info)
	}
	return info.Caller.JobCaller(action)
}

// applyChange submits one change to the queue and returns its result.
func (j Routes) applyChange(r *http.Request, change *wire.JobChange) (*wire.OpResult, error) {
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	results, err := j.Queue.ChangeJobs(ctx, []*wire.JobChange{change})
	if err != nil {
		return nil, err
	}
	if len(results) != 1 {
		return nil, errors.New("the queue returned no result for the change")
	}
	return results[0], nil
}

// writeQueueError responds after a request to the queue has failed with err.
func (j Routes) writeQueueError(w http.ResponseWriter, problems httpapi.QueueProblems, err error) {
	j.Log.Warn("job request to the queue failed", "err", err)
	problem.Write(w, problems.For(err))
}

// changeProblems returns the problems of a change. ifUnknown tells the caller what to do if it may have been applied.
func changeProblems(ifUnknown string) httpapi.QueueProblems {
	unknown := problem.FromCode(wire.Code_CODE_UNKNOWN, ifUnknown)
	unknown.Extra = map[string]any{"outcome": "unknown"}
	return httpapi.QueueProblems{Unknown: unknown}
}

// cancelRun cancels a run. If the run has finished, DELETE deletes it, as in SlimFaas for .NET, and /cancel refuses.
func (j Routes) cancelRun(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, jobName string, id callid.ID,
) {
	kind, neighbor := info.Caller.JobCaller(info.Action(r.Method))
	cancel := &wire.JobCancel{Id: id[:], Job: jobName, CallerKind: kind, Neighbor: neighbor}
	change, refused := &wire.JobChange{Change: &wire.JobChange_Cancel{Cancel: cancel}}, "The run was not deleted: "
	if info.Family == route.JobCancel {
		change.Change, refused = &wire.JobChange_CancelUnfinished{CancelUnfinished: cancel}, "The run was not cancelled: "
	}
	result, err := j.applyChange(r, change)
	switch {
	case err != nil:
		j.writeUnconfirmedDeletion(w, err)
	case result.GetCode() == wire.Code_CODE_NOT_FOUND && j.becomesInternal(r, info, kind):
		j.cancelRun(w, r, info, jobName, id)
	case result.GetCode() == wire.Code_CODE_NOT_FOUND:
		httpapi.Refuse(w, validate.NotFound())
	case result.GetCode() != wire.Code_CODE_OK:
		problem.Write(w, problem.FromCode(result.GetCode(), refused+result.GetDetail()+"."))
	default:
		w.WriteHeader(http.StatusOK)
	}
}

func (j Routes) serveRunStatus(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, jobName string, id callid.ID,
) {
	wait, release, ok := httpapi.BeginLongPoll(w, info, j.LongPollSlots, "runs")
	if !ok {
		return
	}
	defer release()
	ctx, cancel := context.WithTimeout(r.Context(), wait+httpapi.QueueTimeout)
	defer cancel()
	kind, neighbor := info.Caller.JobCaller(info.Action(r.Method))
	var run *wire.JobRun
	var err error
	j.api.LongPoll(wait, func(wait time.Duration) (isOver bool) {
		var response *wire.GetJobRunResponse
		response, err = j.Queue.GetJobRun(ctx, &wire.GetJobRunRequest{
			Id:         id[:],
			Job:        jobName,
			CallerKind: kind,
			Neighbor:   neighbor,
			WaitMs:     uint64(wait.Milliseconds()),
		})
		run = response.GetRun()
		return run == nil || run.GetEndedUnixMs() != 0 || j.api.Functions.IsStackStopping()
	})
	if err != nil {
		if r.Context().Err() != nil {
			panic(http.ErrAbortHandler) // the caller has gone
		}
		j.writeQueueError(w, httpapi.QueueProblems{}, err)
		return
	}
	if run == nil && j.becomesInternal(r, info, kind) {
		j.serveRunStatus(w, r, info, jobName, id)
		return
	}
	if run == nil {
		httpapi.Refuse(w, validate.NotFound())
		return
	}
	status := job.StatusOf(run)
	if !info.Caller.May(access.SeeRunOutput) {
		status.Output = nil
	}
	httpapi.WriteJSON(w, status)
}

// dotNetTicks converts Unix milliseconds to .NET ticks, which are 100 ns intervals since the year 1. Zero
// stays zero.
func dotNetTicks(unixMs int64) int64 {
	const ticksAtUnixEpoch = 621_355_968_000_000_000
	if unixMs == 0 {
		return 0
	}
	return ticksAtUnixEpoch + unixMs*int64(time.Millisecond/100)
}

func (j Routes) listRuns(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, jobName string) {
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	kind, neighbor := info.Caller.JobCaller(info.Action(r.Method))
	response, err := j.Queue.ListJobRuns(ctx, &wire.ListJobRunsRequest{
		Job:        jobName,
		CallerKind: kind,
		Neighbor:   neighbor,
	})
	switch {
	case err != nil:
		j.writeQueueError(w, httpapi.QueueProblems{}, err)
		return
	case !response.GetFound() && j.becomesInternal(r, info, kind):
		j.listRuns(w, r, info, jobName)
		return
	case !response.GetFound():
		httpapi.Refuse(w, validate.NotFound())
		return
	}
	list := make([]statusview.ListedRun, 0, len(response.GetRuns()))
	startedCount, queuedCount := 0, 0
	for _, run := range response.GetRuns() {
		item := statusview.ListedRun{
			Name:             job.RunName(run.GetJob(), callid.ID(run.GetId())),
			Status:           job.StateOf(run),
			ID:               callid.ID(run.GetId()).String(),
			InQueueTimestamp: dotNetTicks(run.GetQueuedUnixMs()),
			StartTimestamp:   dotNetTicks(run.GetBegunUnixMs()),
			EndTimestamp:     dotNetTicks(run.GetEndedUnixMs()),
			Reason:           job.StatusOf(run).Reason,
		}
		if run.GetState() == wire.JobRunState_JOB_RUN_STATE_QUEUED {
			item.PositionInQueue = queuedCount
			item.StartTimestamp = -1
			queuedCount++
		} else {
			startedCount++
			item.PositionInQueue = -startedCount
		}
		list = append(list, item)
	}
	httpapi.WriteJSON(w, list)
}

func (j Routes) serveJobsStatus(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	kind, neighbor := j.awaitCaller(r, info)
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	response, err := j.Queue.ListJobs(ctx, &wire.ListJobsRequest{
		CallerKind: kind,
		Neighbor:   neighbor,
	})
	switch {
	case err != nil:
		j.writeQueueError(w, httpapi.QueueProblems{}, err)
		return
	case response.GetUnavailable() != "":
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"Jobs are unavailable: "+response.GetUnavailable()+"."))
		return
	}
	list := make([]statusview.JobStatus, 0, len(response.GetJobs()))
	for _, entry := range response.GetJobs() {
		var configuration job.Configuration
		if err := json.Unmarshal(entry.GetJob().GetConfiguration(), &configuration); err != nil {
			j.Log.Error("invalid job configuration", "job", entry.GetJob().GetName(), "err", err)
			continue
		}
		item := statusview.JobStatus{
			Name:              entry.GetJob().GetName(),
			Visibility:        configuration.Visibility,
			Image:             configuration.Image,
			ImagesWhitelist:   append([]string{}, configuration.ImagesWhitelist...),
			NumberParallelJob: configuration.NumberParallelJob,
			Resources:         configuration.Resources,
			DependsOn:         append([]string{}, configuration.DependsOn...),
			Schedules:         scheduleStatuses(configuration, entry.GetSchedules()),
			RunningJobs:       []statusview.RunningJob{},
			QueueLength:       entry.GetQueued(),
			Problems:          entry.GetJob().GetProblems(),
		}
		if info.Caller.May(access.SeeRunResults) {
			item.ScheduleFailure = entry.GetScheduleFailure().Describe()
		}
		if entry.GetLastRun() != nil && info.Caller.May(access.SeeRunResults) {
			item.LastRun = new(job.StatusOf(entry.GetLastRun()))
			item.ConsecutiveFailures = entry.GetConsecutiveFailures()
		}
		for _, run := range entry.GetBegun() {
			id := callid.ID(run.GetId())
			item.RunningJobs = append(item.RunningJobs, statusview.RunningJob{
				Name:             job.RunName(run.GetJob(), id),
				Status:           job.StateOf(run),
				ElementID:        id.String(),
				InQueueTimestamp: dotNetTicks(run.GetQueuedUnixMs()),
				StartTimestamp:   dotNetTicks(run.GetBegunUnixMs()),
			})
		}
		list = append(list, item)
	}
	httpapi.WriteJSON(w, list)
}

// writeUnconfirmedDeletion writes the error response for a DELETE that the queue did not confirm.
func (j Routes) writeUnconfirmedDeletion(w http.ResponseWriter, err error) {
	j.writeQueueError(w, changeProblems(
		"The queue did not confirm the request, so it may or may not have been applied. It is safe to retry."), err)
}

// warnOfUnknownField decodes a JSON body into target, which must be a pointer, and adds a warning if the body
// has a field that target lacks.
func warnOfUnknownField(w http.ResponseWriter, body []byte, target any) {
	decoder := json.NewDecoder(strings.NewReader(string(body)))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(target); err != nil {
		if _, field, isUnknownField := strings.Cut(err.Error(), "unknown field "); isUnknownField {
			httpapi.AddWarning(w, "unknown field %s was ignored", strings.Trim(field, `"`))
		}
	}
}
