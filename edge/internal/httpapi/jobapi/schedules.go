package jobapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/cron"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (j Routes) registerScheduleRoutes() {
	j.api.Handle(route.JobSchedules, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		j.awaitCaller(r, info) // or else a new replica could not look up its private job
		ref, ok := j.resolveJob(w, r, info)
		switch {
		case !ok:
		case r.Method == http.MethodPost:
			j.putSchedules(w, r, info, ref)
		default:
			j.listSchedules(w, r, info, ref.resolved)
		}
	})
	j.api.Handle(route.JobSchedule, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		jobName, ok := j.checkName(w, r, info)
		if !ok {
			return
		}
		id, err := callid.Parse(info.Params[0])
		if err != nil {
			httpapi.Refuse(w, validate.NotFound()) // no schedule has such an id
			return
		}
		j.deleteSchedule(w, r, info, jobName, id)
	})
}

type idResponse struct {
	ID string `json:"Id"`
}

// putSchedules atomically adds a schedule or a list of schedules. With an idempotency key, they replace any
// schedules that were stored under the same key.
func (j Routes) putSchedules(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, ref jobRef) {
	body, ok := readJSONBody(w, r, `{"Schedule":"0 8 * * 1-5","Args":["42"]}`)
	if !ok {
		return
	}
	schedules, isList, err := job.ParseSchedules(body)
	if err != nil {
		refuseInvalidSchedule(w, err)
		return
	}
	for i := range schedules {
		info.ProjectPort.TranslateFunctions(schedules[i].DependsOn)
	}
	options, err := storedrequest.ParseCallOptions(http.Header{
		storedrequest.HeaderIdempotencyKey: r.Header[storedrequest.HeaderIdempotencyKey],
	})
	if err != nil {
		httpapi.WriteBadRequest(w, "Nothing was scheduled: "+err.Error()+".")
		return
	}
	kind, neighbor := j.awaitCaller(r, info)
	putChange, err := newJobPut(ref.keyName, options.IdempotencyKey, schedules)
	if err != nil {
		j.writeQueueError(w, httpapi.QueueProblems{}, err)
		return
	}
	putChange.Neighbor = neighbor
	ids := make([]idResponse, 0, len(schedules))
	for _, entry := range putChange.GetSchedules() {
		entry.Job = ref.resolved
		entry.CallerKind = kind
		ids = append(ids, idResponse{callid.ID(entry.GetId()).String()})
	}
	result, err := j.applyChange(r, &wire.JobChange{Change: &wire.JobChange_Put{Put: putChange}})
	switch {
	case err != nil:
		problems := changeProblems("The queue did not confirm the schedule, so it may or may not exist. " +
			"Check GET /job-schedules/" + ref.requested + " before you retry.")
		problems.Unknown.Extra["ids"] = ids
		j.writeQueueError(w, problems, err)
	case result.GetCode() != wire.Code_CODE_OK:
		problem.Write(w, problem.FromCode(result.GetCode(), "Nothing was scheduled: "+result.GetDetail()+"."))
	default:
		if isList {
			writeCreated(w, ids)
			return
		}
		writeCreated(w, ids[0])
	}
}

// newJobPut builds the queue command that stores a job's schedules. Without an idempotency key, each schedule
// gets a new ID. With a key, the IDs are derived from the key and the content, so a retry gets the same IDs.
func newJobPut(jobName, idempotencyKey string, schedules []job.Schedule) (*wire.JobPut, error) {
	putChange := &wire.JobPut{}
	key := job.HashIdempotencyKey(jobName, idempotencyKey)
	if idempotencyKey != "" {
		putChange.Key = key[:]
	}
	for i, schedule := range schedules {
		encoded, err := json.Marshal(schedule)
		if err != nil {
			return nil, fmt.Errorf("encode a schedule: %w", err)
		}
		id := callid.ID(job.DeriveScheduleID(key, i, encoded))
		if idempotencyKey == "" {
			id = callid.New()
		}
		putChange.Schedules = append(putChange.Schedules, &wire.JobSchedule{Id: id[:], Job: jobName, Schedule: encoded})
	}
	return putChange, nil
}

func writeCreated(w http.ResponseWriter, body any) {
	encoded, err := json.Marshal(body)
	if err != nil { // cannot happen: the callers pass only structs of strings
		panic(err)
	}
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.WriteHeader(http.StatusCreated)
	_, _ = w.Write(encoded) // fails only if the caller is gone
}

// refuseInvalidSchedule responds with 400 to an invalid schedule. For an unknown time zone, it adds the fields that
// clients of SlimFaas for .NET read.
func refuseInvalidSchedule(w http.ResponseWriter, err error) {
	p := problem.FromCode(wire.Code_CODE_INVALID, "Nothing was scheduled: "+err.Error()+".")
	if zoneErr := (*cron.ZoneError)(nil); errors.As(err, &zoneErr) {
		p.Extra = map[string]any{
			"error": "invalid_timezone", "message": "The timezone '" + zoneErr.Zone + "' is not a valid IANA timezone.",
		}
	}
	problem.Write(w, p)
}

// listedSchedule is one item of GET /job-schedules/{name}. It extends the format of SlimFaas for .NET, and
// can be posted back unchanged.
type listedSchedule struct {
	ID                      string                `json:"Id"`
	Schedule                string                `json:"Schedule"`
	Args                    []string              `json:"Args"`
	Image                   string                `json:"Image"`
	BackoffLimit            *int                  `json:"BackoffLimit,omitempty"`
	TtlSecondsAfterFinished *int                  `json:"TtlSecondsAfterFinished,omitempty"`
	RestartPolicy           job.RestartPolicy     `json:"RestartPolicy,omitempty"`
	ActiveDeadlineSeconds   *int                  `json:"ActiveDeadlineSeconds,omitempty"`
	Resources               *job.Resources        `json:"Resources,omitempty"`
	Environments            []job.Variable        `json:"Environments,omitempty"`
	DependsOn               []string              `json:"DependsOn"` // never null
	TimeZone                string                `json:"TimeZone,omitempty"`
	ConcurrencyPolicy       job.ConcurrencyPolicy `json:"ConcurrencyPolicy,omitempty"`
	StartingDeadlineSeconds *int                  `json:"StartingDeadlineSeconds,omitempty"`
	// Since is the schedule's start time in RFC 3339 format.
	Since string `json:"Since,omitempty"`
	// Problem explains why the schedule is currently unable to start a run. It is empty otherwise.
	Problem string `json:"Problem,omitempty"`
}

func (j Routes) listSchedules(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, jobName string) {
	kind, neighbor := j.awaitCaller(r, info)
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	showsValues, err := j.environmentVisibility(ctx, info, jobName)
	if err != nil {
		j.writeQueueError(w, httpapi.QueueProblems{}, err)
		return
	}
	response, err := j.Queue.ListJobSchedules(ctx, &wire.ListJobSchedulesRequest{
		Job:        jobName,
		CallerKind: kind,
		Neighbor:   neighbor,
	})
	switch {
	case err != nil:
		j.writeQueueError(w, httpapi.QueueProblems{}, err)
		return
	case !response.GetFound():
		httpapi.Refuse(w, validate.NotFound())
		return
	}
	list := make([]listedSchedule, 0, len(response.GetSchedules()))
	for _, entry := range response.GetSchedules() {
		schedule, err := job.ParseSchedule(entry.GetSchedule())
		if err != nil {
			j.Log.Error("invalid stored schedule", "job", entry.GetJob(), "err", err)
			continue
		}
		if !showsValues(entry.GetId()) {
			for i := range schedule.Environments {
				schedule.Environments[i].Value = ""
			}
		}
		list = append(list, listedSchedule{
			ID:                      callid.ID(entry.GetId()).String(),
			Schedule:                schedule.Schedule,
			Args:                    append([]string{}, schedule.Args...),
			Image:                   schedule.Image,
			BackoffLimit:            schedule.BackoffLimit,
			TtlSecondsAfterFinished: schedule.TtlSecondsAfterFinished,
			RestartPolicy:           schedule.RestartPolicy,
			Resources:               schedule.Resources,
			ActiveDeadlineSeconds:   schedule.ActiveDeadlineSeconds,
			Environments:            schedule.Environments,
			DependsOn:               append([]string{}, schedule.DependsOn...),
			TimeZone:                schedule.TimeZone,
			ConcurrencyPolicy:       schedule.ConcurrencyPolicy,
			StartingDeadlineSeconds: schedule.StartingDeadlineSeconds,
			Since:                   schedule.Since,
			Problem:                 entry.GetProblem(),
		})
	}
	httpapi.WriteJSON(w, list)
}

// environmentVisibility returns a function that reports whether the caller may see the values of a schedule's
// environment variables. They may be secrets, so being an operator is not enough.
func (j Routes) environmentVisibility(
	ctx context.Context, info *httpapi.RequestInfo, jobName string,
) (showsValues func(scheduleID []byte) bool, err error) {
	kind, neighbor := info.Caller.JobCaller(access.StartRuns)
	isInternal := kind == wire.CallerKind_CALLER_KIND_INTERNAL && neighbor == nil
	if isInternal || !info.Caller.May(access.Operate) {
		return func([]byte) bool { return true }, nil
	}
	if neighbor == nil {
		kind = info.Caller.Kind() // which, unlike JobCaller, does not count an operator as a key's holder
	}
	visible := map[string]bool{}
	if info.Caller.May(access.StartRuns) {
		response, err := j.Queue.ListJobSchedules(ctx, &wire.ListJobSchedulesRequest{
			Job:        jobName,
			CallerKind: kind,
			Neighbor:   neighbor,
		})
		if err != nil {
			return nil, err
		}
		for _, entry := range response.GetSchedules() {
			visible[string(entry.GetId())] = true
		}
	}
	return func(scheduleID []byte) bool { return visible[string(scheduleID)] }, nil
}

func (j Routes) deleteSchedule(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, jobName string, id callid.ID,
) {
	kind, neighbor := j.awaitCaller(r, info)
	result, err := j.applyChange(r, &wire.JobChange{
		Change: &wire.JobChange_Drop{
			Drop: &wire.JobDrop{Id: id[:], Job: jobName, CallerKind: kind, Neighbor: neighbor},
		},
	})
	switch {
	case err != nil:
		j.writeUnconfirmedDeletion(w, err)
	case result.GetCode() == wire.Code_CODE_NOT_FOUND:
		httpapi.Refuse(w, validate.NotFound())
	case result.GetCode() != wire.Code_CODE_OK:
		problem.Write(w, problem.FromCode(result.GetCode(), "The schedule was not deleted: "+result.GetDetail()+"."))
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}

func scheduleStatuses(configuration job.Configuration, schedules []*wire.JobSchedule) []statusview.JobSchedule {
	list := make([]statusview.JobSchedule, 0, len(schedules))
	for _, entry := range schedules {
		item := statusview.JobSchedule{
			ID:        callid.ID(entry.GetId()).String(),
			DependsOn: []string{},
			Problem:   entry.GetProblem(),
		}
		if entry.GetConfigured() {
			item.ID = item.ID[:8]
		}
		schedule, err := job.ParseSchedule(entry.GetSchedule())
		if err == nil {
			item.Schedule, item.Image, item.Resources, item.DependsOn = schedule.Schedule, schedule.Image, schedule.Resources,
				append(item.DependsOn, schedule.DependsOn...)
		}
		if item.Image == "" {
			item.Image = configuration.Image
		}
		if schedule.TimeZone != "" {
			item.TimeZone = &schedule.TimeZone
		}
		if cronSchedule, err := schedule.Check(); err == nil {
			searchFrom := time.Now()
			if lastFiredAt := time.UnixMilli(entry.GetLastUnixMs()); lastFiredAt.After(searchFrom) {
				searchFrom = lastFiredAt
			}
			if next := cronSchedule.Next(searchFrom); !next.IsZero() {
				item.NextExecutionTimestamp = new(next.Unix())
			}
		}
		list = append(list, item)
	}
	return list
}
