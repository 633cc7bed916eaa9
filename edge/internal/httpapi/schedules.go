package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/cron"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (j Jobs) handleSchedules() {
	j.api.Handle(route.JobSchedules, func(w http.ResponseWriter, r *http.Request, in *Request) {
		name, err := job.ParseName(in.Name)
		switch {
		case err != nil:
			badRequest(w, "The "+err.Error()+".")
		case r.Method == http.MethodPost:
			j.putSchedules(w, r, in, name)
		default:
			j.listSchedules(w, r, in, name)
		}
	})
	j.api.Handle(route.JobSchedule, func(w http.ResponseWriter, r *http.Request, in *Request) {
		name, err := job.ParseName(in.Name)
		if err != nil {
			badRequest(w, "The "+err.Error()+".")
			return
		}
		id, err := callid.Parse(in.Params[0])
		if err != nil {
			Refuse(w, validate.NotFound()) // no schedule has such an id
			return
		}
		j.deleteSchedule(w, r, in, name, id)
	})
}

type scheduleID struct {
	ID string `json:"Id"`
}

// putSchedules atomically adds a schedule or a list of schedules. With an idempotency key, they replace any
// schedules that were stored under the same key.
func (j Jobs) putSchedules(w http.ResponseWriter, r *http.Request, in *Request, name string) {
	body, ok := readJSONBody(w, r, `{"Schedule":"0 8 * * 1-5","Args":["42"]}`)
	if !ok {
		return
	}
	schedules, isList, err := job.ParseSchedules(body)
	if err != nil {
		refuseSchedule(w, err)
		return
	}
	options, err := message.ParseCallOptions(http.Header{
		message.HeaderIdempotencyKey: r.Header[message.HeaderIdempotencyKey],
	})
	if err != nil {
		badRequest(w, "Nothing was scheduled: "+err.Error()+".")
		return
	}
	kind, _ := j.api.classifyCaller(r, in)
	put, err := newJobPut(name, options.IdempotencyKey, schedules)
	if err != nil {
		j.writeQueueError(w, "", err)
		return
	}
	put.Neighbor = j.api.namespaceTrust(in, kind)
	ids := make([]scheduleID, 0, len(schedules))
	for _, entry := range put.GetSchedules() {
		entry.CallerKind = kind
		ids = append(ids, scheduleID{callid.ID(entry.GetId()).String()})
	}
	result, err := j.applyChange(r, &wire.JobChange{Change: &wire.JobChange_Put{Put: put}})
	switch {
	case err != nil && !errors.Is(err, queueclient.ErrNotHandedOver):
		j.Log.Warn("schedule request to the queue failed", "err", err)
		p := problem.FromCode(wire.Code_CODE_UNKNOWN,
			"This was handed to the queue, and whether it is there is not known. GET /job-schedules/"+name+" tells.")
		p.Extra = map[string]any{"outcome": "unknown", "ids": ids}
		problem.Write(w, p)
	case err != nil:
		j.writeQueueError(w, "", err)
	case result.GetCode() != wire.Code_CODE_OK:
		problem.Write(w, problem.FromCode(result.GetCode(), "Nothing was scheduled: "+result.GetDetail()+"."))
	default:
		if first := put.GetSchedules()[0].GetId(); options.IdempotencyKey != "" && !bytes.Equal(result.GetId(), first) {
			addWarning(w, "a queue node runs an older release, which does not keep the Idempotency-Key: "+
				"with another body it makes one more schedule")
		}
		if isList {
			warnOfUnknownField(w, body, &[]postedSchedule{})
			writeCreated(w, ids)
			return
		}
		warnOfUnknownField(w, body, &postedSchedule{})
		writeCreated(w, ids[0])
	}
}

// newJobPut builds the change that puts a job's schedules. Without an idempotency key the ids are new.
// With a key, the same schedules always get the same ids.
func newJobPut(name, idempotencyKey string, schedules []job.Schedule) (*wire.JobPut, error) {
	put := &wire.JobPut{}
	key := job.KeyOf(name, idempotencyKey)
	if idempotencyKey != "" {
		put.Key = key[:]
	}
	for i, schedule := range schedules {
		text, err := json.Marshal(schedule)
		if err != nil {
			return nil, fmt.Errorf("encode a schedule: %w", err)
		}
		id := callid.ID(job.KeyedID(key, i, text))
		if idempotencyKey == "" {
			id, err = callid.New()
			if err != nil {
				return nil, err
			}
		}
		put.Schedules = append(put.Schedules, &wire.JobSchedule{Id: id[:], Job: name, Schedule: text})
	}
	return put, nil
}

func writeCreated(w http.ResponseWriter, what any) {
	text, err := json.Marshal(what)
	if err != nil { // IDs are plain strings
		panic(err)
	}
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.WriteHeader(http.StatusCreated)
	_, _ = w.Write(text) // fails only if the caller is gone
}

// refuseSchedule responds with 400 to an invalid schedule. For an unknown time zone, it adds the fields that
// clients of SlimFaas for .NET read.
func refuseSchedule(w http.ResponseWriter, err error) {
	p := problem.FromCode(wire.Code_CODE_INVALID, "Nothing was scheduled: "+err.Error()+".")
	if zone := (*cron.ZoneError)(nil); errors.As(err, &zone) {
		p.Extra = map[string]any{
			"error": "invalid_timezone", "message": "The timezone '" + zone.Zone + "' is not a valid IANA timezone.",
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
	Since                   string                `json:"Since,omitempty"`
	// why the schedule could not start a run now
	Problem string `json:"Problem,omitempty"`
}

func (j Jobs) listSchedules(w http.ResponseWriter, r *http.Request, in *Request, name string) {
	ctx, cancel := context.WithTimeout(r.Context(), queueTimeout)
	defer cancel()
	kind, _ := j.api.classifyCaller(r, in)
	response, err := j.ListSchedules(ctx, &wire.ListJobSchedulesRequest{
		Job: name, CallerKind: kind, Neighbor: j.api.namespaceTrust(in, kind),
	})
	switch {
	case err != nil:
		j.writeQueueError(w, "", err)
		return
	case !response.GetFound():
		Refuse(w, validate.NotFound())
		return
	}
	list := make([]listedSchedule, 0, len(response.GetSchedules()))
	for _, entry := range response.GetSchedules() {
		s, err := job.ParseSchedule(entry.GetSchedule())
		if err != nil {
			j.Log.Error("invalid stored schedule", "job", entry.GetJob(), "err", err)
			continue
		}
		list = append(list, listedSchedule{
			ID: callid.ID(entry.GetId()).String(), Schedule: s.Schedule, Args: append([]string{}, s.Args...), Image: s.Image,
			BackoffLimit: s.BackoffLimit, TtlSecondsAfterFinished: s.TtlSecondsAfterFinished, RestartPolicy: s.RestartPolicy,
			Resources:             s.Resources,
			ActiveDeadlineSeconds: s.ActiveDeadlineSeconds,
			Environments:          s.Environments, DependsOn: append([]string{}, s.DependsOn...), TimeZone: s.TimeZone,
			ConcurrencyPolicy: s.ConcurrencyPolicy, StartingDeadlineSeconds: s.StartingDeadlineSeconds, Since: s.Since,
			Problem: entry.GetProblem(),
		})
	}
	WriteJSON(w, list)
}

func (j Jobs) deleteSchedule(w http.ResponseWriter, r *http.Request, in *Request, name string, id callid.ID) {
	kind, _ := j.api.classifyCaller(r, in)
	result, err := j.applyChange(r, &wire.JobChange{
		Change: &wire.JobChange_Drop{
			Drop: &wire.JobDrop{Id: id[:], Job: name, CallerKind: kind, Neighbor: j.api.namespaceTrust(in, kind)},
		},
	})
	switch {
	case err != nil:
		j.refuseDeletion(w, err)
	case result.GetCode() == wire.Code_CODE_NOT_FOUND:
		Refuse(w, validate.NotFound())
	case result.GetCode() != wire.Code_CODE_OK:
		problem.Write(w, problem.FromCode(result.GetCode(), "The schedule was not deleted: "+result.GetDetail()+"."))
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}

// scheduleStatus is one item of Schedules in /jobs/status, in the format of SlimFaas for .NET.
type scheduleStatus struct {
	ID                     string         `json:"Id"`
	Schedule               string         `json:"Schedule"`
	Image                  string         `json:"Image"`
	NextExecutionTimestamp *int64         `json:"NextExecutionTimestamp"` // Unix seconds
	Resources              *job.Resources `json:"Resources"`
	DependsOn              []string       `json:"DependsOn"`
	TimeZone               *string        `json:"TimeZone"`
	Problem                string         `json:"Problem,omitempty"` // not in SlimFaas for .NET
}

func scheduleStatuses(configuration job.Configuration, schedules []*wire.JobSchedule) []scheduleStatus {
	list := make([]scheduleStatus, 0, len(schedules))
	for _, entry := range schedules {
		item := scheduleStatus{ID: callid.ID(entry.GetId()).String(), DependsOn: []string{}, Problem: entry.GetProblem()}
		if entry.GetConfigured() {
			item.ID = item.ID[:8]
		}
		s, err := job.ParseSchedule(entry.GetSchedule())
		if err == nil {
			item.Schedule, item.Image, item.Resources, item.DependsOn = s.Schedule, s.Image, s.Resources,
				append(item.DependsOn, s.DependsOn...)
		}
		if item.Image == "" {
			item.Image = configuration.Image
		}
		if s.TimeZone != "" {
			item.TimeZone = &s.TimeZone
		}
		if cronSchedule, err := s.Check(); err == nil {
			after := time.Now()
			if last := time.UnixMilli(entry.GetLastUnixMs()); last.After(after) {
				after = last
			}
			if next := cronSchedule.Next(after); !next.IsZero() {
				item.NextExecutionTimestamp = new(next.Unix())
			}
		}
		list = append(list, item)
	}
	return list
}
