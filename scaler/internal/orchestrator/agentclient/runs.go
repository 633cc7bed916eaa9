package agentclient

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var (
	_ orchestrator.Runner       = (*Driver)(nil)
	_ orchestrator.OutputReader = (*Driver)(nil)
)

// StartRun implements orchestrator.Runner. It asks the agent to start one run of a job.
func (d *Driver) StartRun(ctx context.Context, request orchestrator.RunRequest) error {
	encodedRun, err := json.Marshal(request.Spec)
	if err != nil {
		return fmt.Errorf("encode the run %s: %w", request.Name, err)
	}
	body, err := json.Marshal(wire.LocalRunStart{
		Name:  request.Name,
		Job:   request.Job,
		ID:    request.ID,
		Epoch: request.Epoch,
		Run:   encodedRun,

		PriorAttempts: request.PriorAttempts,
	})
	if err != nil {
		return fmt.Errorf("encode the request for %s: %w", request.Name, err)
	}
	return d.sendCommand(ctx, http.MethodPost, wire.LocalPathRuns, "start run "+request.Name, bytes.NewReader(body))
}

// DeleteRun implements orchestrator.Runner. It stops and deletes a run. epoch is the fencing token of the
// leading scaler.
func (d *Driver) DeleteRun(ctx context.Context, name string, epoch uint64) error {
	path := runPath(wire.LocalPathRun, name) + "?epoch=" + strconv.FormatUint(epoch, 10)
	return d.sendCommand(ctx, http.MethodDelete, path, "drop run "+name, nil)
}

func runPath(pattern, name string) string {
	return strings.Replace(pattern, "{name}", url.PathEscape(name), 1)
}

// sendCommand sends a request whose response carries only success or an error. operation prefixes the error.
func (d *Driver) sendCommand(ctx context.Context, method, path, operation string, body io.Reader) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := d.do(ctx, method, path, body)
	if err != nil {
		return fmt.Errorf("%s: %w", operation, err)
	}
	defer response.Body.Close()
	return responseError(response, operation)
}

func (d *Driver) do(ctx context.Context, method, path string, body io.Reader) (*http.Response, error) {
	request, err := d.newRequest(ctx, method, path, body)
	if err != nil {
		return nil, err
	}
	response, err := d.client.Do(request)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", orchestrator.ErrUnreachable, err)
	}
	return response, nil
}

// responseError converts an error response to one of the errors of package orchestrator. It returns nil on
// success.
func responseError(response *http.Response, operation string) error {
	if response.StatusCode < 300 {
		return nil
	}
	// A read error is ignored, because the body is only used in the error message.
	rawBody, _ := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	var errorBody wire.LocalScaled          // every route reports errors in this type's Error field
	_ = json.Unmarshal(rawBody, &errorBody) // a body that is not JSON is shown as is
	sentinel := orchestrator.ErrRefused
	switch response.StatusCode {
	case http.StatusNotImplemented:
		return logquery.UnsupportedError(errorMessage(errorBody.Error, rawBody))
	case http.StatusPreconditionFailed:
		sentinel = orchestrator.ErrStaleEpoch
	case http.StatusNotFound:
		return fmt.Errorf("%s: %w", operation, notFoundError(errorMessage(errorBody.Error, rawBody)))
	case http.StatusServiceUnavailable:
		sentinel = orchestrator.ErrUnreachable
	}
	return fmt.Errorf("%s: %w: %s", operation, sentinel, errorMessage(errorBody.Error, rawBody))
}

// notFoundError is orchestrator.ErrNotFound with the agent's message, which says what is missing: a workload, a run
// or only its output.
type notFoundError string

func (e notFoundError) Error() string { return string(e) }

func (notFoundError) Unwrap() error { return orchestrator.ErrNotFound }

// CopyRunOutput implements orchestrator.Runner.
func (d *Driver) CopyRunOutput(ctx context.Context, w io.Writer, name string, options logquery.Options) error {
	return d.copyOutput(ctx, w, runPath(wire.LocalPathRunOutput, name), url.Values{}, name, options)
}

// CopyReplicaOutput implements orchestrator.OutputReader.
func (d *Driver) CopyReplicaOutput(
	ctx context.Context, w io.Writer, function, replica string, options logquery.Options,
) error {
	return d.copyOutput(ctx, w, wire.LocalPathOutput, url.Values{"function": {function}, "replica": {replica}}, function,
		options)
}

func (d *Driver) copyOutput(
	ctx context.Context, w io.Writer, path string, query url.Values, runOrFunction string, options logquery.Options,
) error {
	maps.Copy(query, options.Query())
	response, err := d.do(ctx, http.MethodGet, path+"?"+query.Encode(), nil)
	if err != nil {
		return fmt.Errorf("read the output of %s: %w", runOrFunction, err)
	}
	defer response.Body.Close()
	if err := responseError(response, "read the output of "+runOrFunction); err != nil {
		return err
	}
	logquery.ReportRunStarts(w, logquery.RunStartsFromHeader(response.Header))
	if _, err := io.Copy(w, response.Body); err != nil {
		return fmt.Errorf("read the output of %s: %w", runOrFunction, err)
	}
	return nil
}

// WatchRuns implements orchestrator.Runner.
func (d *Driver) WatchRuns(ctx context.Context, sink orchestrator.RunSink) error {
	err := d.watch(ctx, wire.LocalPathRuns, func() eventHandler {
		return &runEventHandler{
			driver:       d,
			sink:         sink,
			snapshotJobs: map[string]orchestrator.Job{},
			snapshotRuns: map[string]orchestrator.Run{},
		}
	}, sink.RunWatchLost)
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return ctx.Err()
	}
	return err
}

// runEventHandler forwards job and run events to a sink. It buffers them until the initial snapshot is
// complete.
type runEventHandler struct {
	driver            *Driver
	sink              orchestrator.RunSink
	snapshotDelivered bool
	snapshotJobs      map[string]orchestrator.Job
	snapshotRuns      map[string]orchestrator.Run
}

func (r *runEventHandler) handleEvent(event wire.LocalEvent) (bufferedCount int) {
	switch event.Type {
	case wire.LocalEventJob:
		if event.Job == nil {
			break
		}
		decoded, err := jobFromWire(event.Job)
		if err != nil {
			r.driver.log.Warn("invalid job configuration", "job", event.Name, "err", err)
			break
		}
		if r.snapshotDelivered {
			r.sink.JobChanged(decoded)
		} else {
			r.snapshotJobs[decoded.Name] = decoded
		}
	case wire.LocalEventJobDeleted:
		if r.snapshotDelivered {
			r.sink.JobDeleted(event.Name)
		}
	case wire.LocalEventRun:
		if event.Run == nil {
			break
		}
		if run := runFromWire(event.Run); r.snapshotDelivered {
			r.sink.RunChanged(run)
		} else {
			r.snapshotRuns[run.Name] = run
		}
	case wire.LocalEventRunDeleted:
		if r.snapshotDelivered {
			r.sink.RunDeleted(event.Name)
		}
	case wire.LocalEventSynced:
		r.snapshotDelivered = true
		r.sink.ResetRuns(mapValues(r.snapshotJobs), mapValues(r.snapshotRuns))
		r.snapshotJobs = nil
		r.snapshotRuns = nil
	}
	return len(r.snapshotJobs) + len(r.snapshotRuns)
}

func jobFromWire(wireJob *wire.LocalJob) (orchestrator.Job, error) {
	decoded := orchestrator.Job{
		Name:           wireJob.Name,
		Namespace:      wireJob.Namespace,
		ConfigWarnings: wireJob.Problems,
		ClaimedName:    wireJob.ClaimedName,
		IsIgnored:      wireJob.IsIgnored,
	}
	var configuration job.Configuration
	if err := json.Unmarshal(wireJob.Configuration, &configuration); err != nil {
		return decoded, fmt.Errorf("decode the configuration: %w", err)
	}
	decoded.Configuration, _ = configuration.Complete() // the agent sends it already validated
	return decoded, nil
}

var runPhases = map[string]orchestrator.RunPhase{
	wire.LocalRunPending: orchestrator.RunPending, wire.LocalRunRunning: orchestrator.RunRunning,
	wire.LocalRunRetrying:  orchestrator.RunRetrying,
	wire.LocalRunSucceeded: orchestrator.RunSucceeded, wire.LocalRunFailed: orchestrator.RunFailed,
}

func runFromWire(wireRun *wire.LocalRun) orchestrator.Run {
	return orchestrator.Run{
		Name:             wireRun.Name,
		ID:               wireRun.ID,
		Job:              wireRun.Job,
		Phase:            runPhases[wireRun.State],
		Attempts:         wireRun.Attempts,
		ExitCode:         wireRun.ExitCode,
		Detail:           wireRun.Detail,
		Interrupted:      wireRun.Interrupted,
		ImageUnavailable: wireRun.NoImage,
		Host:             wireRun.Host,
		AddressPending:   wireRun.Arriving,
		StartedAt:        timeFromUnixMs(wireRun.StartedUnixMs),
		EndedAt:          timeFromUnixMs(wireRun.EndedUnixMs),
		Output:           wireRun.Output,
		Identity:         identityFromWire(wireRun.Addresses),
	}
}

func timeFromUnixMs(unixMs int64) time.Time {
	if unixMs == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMs)
}
