package dockeragent

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestWhatAContainerSaysOfARun(t *testing.T) {
	t.Parallel()
	made := time.Now().Add(-time.Hour).UTC().Truncate(time.Millisecond)
	ended := made.Add(time.Minute)
	at := func(t time.Time) string { return t.Format(time.RFC3339Nano) }
	over := func(code int, when time.Time) container.State {
		return container.State{Status: container.StateExited, ExitCode: code, StartedAt: at(made), FinishedAt: at(when)}
	}
	oom := over(137, ended)
	oom.OOMKilled = true
	for name, test := range map[string]struct {
		state    container.State
		restarts int
		want     wire.LocalRun
		waits    bool
	}{
		"made":    {container.State{Status: container.StateCreated}, 0, wire.LocalRun{State: wire.LocalRunPending}, false},
		"running": {container.State{Status: container.StateRunning, Running: true}, 1, wire.LocalRun{State: wire.LocalRunRunning, Attempts: 2, StartedUnixMs: made.UnixMilli()}, false},
		"running with another engine": {
			container.State{Status: container.StateRunning, Running: true, StartedAt: at(ended), FinishedAt: at(ended)}, 0,
			wire.LocalRun{State: wire.LocalRunRunning, Attempts: 2, StartedUnixMs: made.UnixMilli()}, false,
		},
		"cannot start": {
			container.State{Status: container.StateCreated, ExitCode: 127, Error: "no such file"}, 0,
			wire.LocalRun{State: wire.LocalRunFailed, Attempts: 1, ExitCode: 127, Detail: "the engine could not start it: no such file", EndedUnixMs: made.UnixMilli()}, false,
		},
		"between two attempts": {
			container.State{Status: container.StateRestarting, Running: true, Restarting: true, ExitCode: 3}, 1,
			wire.LocalRun{State: wire.LocalRunRetrying, Attempts: 1, ExitCode: 3, Detail: "exit status 3; attempt 1, it will be tried again", StartedUnixMs: made.UnixMilli()}, false,
		},
		"succeeded": {over(0, ended), 1, wire.LocalRun{State: wire.LocalRunSucceeded, Attempts: 2, StartedUnixMs: made.UnixMilli(), EndedUnixMs: ended.UnixMilli()}, false},
		"failed too often": {
			oom, 2, wire.LocalRun{
				State: wire.LocalRunFailed, Attempts: 3, ExitCode: 137, Detail: "killed: it needed more memory than its limit (OOMKilled)",
				StartedUnixMs: made.UnixMilli(), EndedUnixMs: ended.UnixMilli(),
			}, false,
		},
		"stopped by somebody": {
			over(143, ended), 0, wire.LocalRun{
				State: wire.LocalRunFailed, Attempts: 1, ExitCode: 143, Detail: "exit status 143 (signal: terminated)", StartedUnixMs: made.UnixMilli(), EndedUnixMs: ended.UnixMilli(),
			}, false,
		},
		"stopped just now, perhaps by an engine that ends": {
			over(143, time.Now()), 0, wire.LocalRun{State: wire.LocalRunRetrying, Attempts: 1, ExitCode: 143, Detail: "exit status 143 (signal: terminated)", StartedUnixMs: made.UnixMilli()}, true,
		},
	} {
		c := &container.InspectResponse{
			Created: at(made), State: &test.state, RestartCount: test.restarts, NetworkSettings: &container.NetworkSettings{},
			Config:     &container.Config{},
			HostConfig: &container.HostConfig{RestartPolicy: container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: 2}},
		}
		if got, wait := runStateOf(c, nil); got != test.want || (wait > 0) != test.waits {
			t.Errorf("%s: %+v, again in %v\nwant %+v", name, got, wait, test.want)
		}
	}
}

// All attempts of a run together have its time. What the engine knows of its container tells whether that is over,
// whoever asks and when.
func TestTheTimeOfARun(t *testing.T) {
	t.Parallel()
	running := container.State{Status: container.StateRunning, Running: true}
	restarting := container.State{Status: container.StateRestarting, Running: true, Restarting: true}
	at := func(ago time.Duration) string { return time.Now().Add(-ago).UTC().Format(time.RFC3339Nano) }
	over := func(code int, ago time.Duration) container.State {
		return container.State{Status: container.StateExited, ExitCode: code, FinishedAt: at(ago)}
	}
	for name, c := range map[string]struct {
		state   container.State
		seconds string // of its time, a minute after it began
		stop    bool   // it has to be stopped now
		again   bool   // it is asked again when its time is over
		want    string // its state
		late    bool   // because it had no more time
	}{
		"without a deadline":                    {running, "", false, false, wire.LocalRunRunning, false},
		"in time":                               {running, "90", false, true, wire.LocalRunRunning, false},
		"too late":                              {running, "50", true, false, wire.LocalRunRunning, false},
		"too late between two attempts":         {restarting, "50", true, false, wire.LocalRunRetrying, false},
		"stopped":                               {over(137, 0), "50", false, false, wire.LocalRunFailed, true},
		"stopped, and it made the best of that": {over(0, 0), "50", false, false, wire.LocalRunFailed, true},
		"done in time":                          {over(0, 20*time.Second), "50", false, false, wire.LocalRunSucceeded, false},
		"failed in time, and no more for another": {over(3, 20*time.Second), "50", false, false, wire.LocalRunFailed, true},
		"failed in time, and tried again":         {over(3, time.Second), "90", false, false, wire.LocalRunRetrying, false},
	} {
		found := &container.InspectResponse{
			Created: at(time.Minute), State: &c.state, NetworkSettings: &container.NetworkSettings{},
			Config: &container.Config{Labels: map[string]string{labelDeadline: c.seconds}},
			HostConfig: &container.HostConfig{RestartPolicy: container.RestartPolicy{
				Name: container.RestartPolicyOnFailure, MaximumRetryCount: 2,
			}},
		}
		stop, after := checkDeadline(found)
		told, _ := runStateOf(found, nil)
		late := strings.HasPrefix(told.Detail, job.PastDeadline)
		if stop != c.stop || (after > 0) != c.again || told.State != c.want || late != c.late {
			t.Errorf("%s: stop %t, again in %v, %+v", name, stop, after, told)
		}
	}
}
