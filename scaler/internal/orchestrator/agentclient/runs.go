package agentclient

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var (
	_ orchestrator.Runner  = (*Driver)(nil)
	_ orchestrator.Printer = (*Driver)(nil)
)

// StartRun implements orchestrator.Runner.
func (d *Driver) StartRun(ctx context.Context, request orchestrator.RunRequest) error {
	what, err := json.Marshal(request.Run)
	if err != nil {
		return fmt.Errorf("encode the run %s: %w", request.Name, err)
	}
	body, err := json.Marshal(wire.LocalRunStart{Name: request.Name, Job: request.Job, ID: request.ID, Epoch: request.Epoch, Run: what})
	if err != nil {
		return fmt.Errorf("encode the request for %s: %w", request.Name, err)
	}
	return d.ask(ctx, http.MethodPost, wire.LocalPathRuns, "start run "+request.Name, bytes.NewReader(body))
}

// DropRun implements orchestrator.Runner.
func (d *Driver) DropRun(ctx context.Context, name string, epoch uint64) error {
	path := runPath(wire.LocalPathRun, name) + "?epoch=" + strconv.FormatUint(epoch, 10)
	return d.ask(ctx, http.MethodDelete, path, "drop run "+name, nil)
}

func runPath(pattern, name string) string {
	return strings.Replace(pattern, "{name}", url.PathEscape(name), 1)
}

// ask sends a request whose answer is that it was done, or why not.
func (d *Driver) ask(ctx context.Context, method, path, what string, body io.Reader) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	response, err := d.do(ctx, method, path, body)
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	defer response.Body.Close() //nolint:errcheck // a body that was only read
	return refusal(response, what)
}

func (d *Driver) do(ctx context.Context, method, path string, body io.Reader) (*http.Response, error) {
	request, err := d.request(ctx, method, path, body)
	if err != nil {
		return nil, err
	}
	response, err := d.client.Do(request)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", orchestrator.ErrUnreachable, err)
	}
	return response, nil
}

// refusal is the error of an answer that is none of success.
func refusal(response *http.Response, what string) error {
	if response.StatusCode < 300 {
		return nil
	}
	answer, _ := io.ReadAll(io.LimitReader(response.Body, maxAnswer)) //nolint:errcheck // for people
	var said wire.LocalScaled
	_ = json.Unmarshal(answer, &said) // what is no JSON is shown as it is
	because := orchestrator.ErrRefused
	switch response.StatusCode {
	case http.StatusPreconditionFailed:
		because = orchestrator.ErrStaleEpoch
	case http.StatusNotFound:
		because = orchestrator.ErrNotFound
	case http.StatusServiceUnavailable:
		because = orchestrator.ErrUnreachable
	}
	return fmt.Errorf("%s: %w: %s", what, because, reason(said.Error, answer))
}

// Output implements orchestrator.Runner.
func (d *Driver) Output(ctx context.Context, w io.Writer, name string, lines int, follow bool) error {
	return d.output(ctx, w, runPath(wire.LocalPathRunOutput, name), url.Values{}, name, lines, follow)
}

// ReplicaOutput implements orchestrator.Printer.
func (d *Driver) ReplicaOutput(ctx context.Context, w io.Writer, function, replica string, lines int, follow bool) error {
	return d.output(ctx, w, wire.LocalPathOutput, url.Values{"function": {function}, "replica": {replica}}, function, lines, follow)
}

func (d *Driver) output(ctx context.Context, w io.Writer, path string, query url.Values, of string, lines int, follow bool) error {
	query.Set("tail", strconv.Itoa(lines))
	query.Set("follow", strconv.FormatBool(follow))
	response, err := d.do(ctx, http.MethodGet, path+"?"+query.Encode(), nil)
	if err != nil {
		return fmt.Errorf("read the output of %s: %w", of, err)
	}
	defer response.Body.Close() //nolint:errcheck // a body that was only read
	if err := refusal(response, "read the output of "+of); err != nil {
		return err
	}
	if _, err := io.Copy(w, response.Body); err != nil {
		return fmt.Errorf("read the output of %s: %w", of, err)
	}
	return nil
}

// WatchRuns implements orchestrator.Runner.
func (d *Driver) WatchRuns(ctx context.Context, sink orchestrator.RunSink) error {
	err := d.watch(ctx, wire.LocalPathRuns, func() listener {
		return &runs{driver: d, sink: sink, jobs: map[string]orchestrator.Job{}, runs: map[string]orchestrator.Run{}}
	}, sink.RunsLost)
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return ctx.Err()
	}
	return err
}

// runs tells a sink of jobs and runs.
type runs struct {
	driver *Driver
	sink   orchestrator.RunSink
	synced bool
	jobs   map[string]orchestrator.Job // until then
	runs   map[string]orchestrator.Run
}

func (r *runs) take(event wire.LocalEvent) int {
	switch event.Type {
	case wire.LocalEventJob:
		if event.Job == nil {
			break
		}
		told, err := jobOf(event.Job)
		if err != nil {
			r.driver.log.Warn("a job's configuration cannot be read", "job", event.Name, "err", err)
			break
		}
		if r.synced {
			r.sink.Job(told)
		} else {
			r.jobs[told.Name] = told
		}
	case wire.LocalEventJobDeleted:
		if r.synced {
			r.sink.JobDeleted(event.Name)
		}
	case wire.LocalEventRun:
		if event.Run == nil {
			break
		}
		if told := runOf(event.Run); r.synced {
			r.sink.Run(told)
		} else {
			r.runs[told.Name] = told
		}
	case wire.LocalEventRunDeleted:
		if r.synced {
			r.sink.RunDeleted(event.Name)
		}
	case wire.LocalEventSynced:
		r.synced = true
		r.sink.ResetRuns(values(r.jobs), values(r.runs))
		r.jobs, r.runs = nil, nil
	}
	return len(r.jobs) + len(r.runs)
}

func jobOf(from *wire.LocalJob) (orchestrator.Job, error) {
	told := orchestrator.Job{Name: from.Name, Namespace: from.Namespace, Problems: from.Problems}
	var configuration job.Configuration
	if err := json.Unmarshal(from.Configuration, &configuration); err != nil {
		return told, fmt.Errorf("decode the configuration: %w", err)
	}
	told.Configuration, _ = configuration.Complete() // it was complete when it was sent
	return told, nil
}

var phases = map[string]orchestrator.RunPhase{
	wire.LocalRunPending: orchestrator.RunPending, wire.LocalRunRunning: orchestrator.RunRunning, wire.LocalRunRetrying: orchestrator.RunRetrying,
	wire.LocalRunSucceeded: orchestrator.RunSucceeded, wire.LocalRunFailed: orchestrator.RunFailed,
}

func runOf(from *wire.LocalRun) orchestrator.Run {
	return orchestrator.Run{
		Name: from.Name, ID: from.ID, Job: from.Job, Phase: phases[from.State], Attempts: from.Attempts, ExitCode: from.ExitCode, Detail: from.Detail,
		NoImage: from.NoImage, Host: from.Host, Arriving: from.Arriving, Started: moment(from.StartedUnixMs), Ended: moment(from.EndedUnixMs), Output: from.Output,
	}
}

func moment(unixMs int64) time.Time {
	if unixMs == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMs)
}
