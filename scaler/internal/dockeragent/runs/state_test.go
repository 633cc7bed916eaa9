package runs

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRunStateFromContainer(t *testing.T) {
	t.Parallel()
	createdAt := time.Now().Add(-time.Hour).UTC().Truncate(time.Millisecond)
	finishedAt := createdAt.Add(time.Minute)
	formatTime := func(t time.Time) string { return t.Format(time.RFC3339Nano) }
	exitedState := func(code int, exitedAt time.Time) container.State {
		return container.State{
			Status:     container.StateExited,
			ExitCode:   code,
			StartedAt:  formatTime(createdAt),
			FinishedAt: formatTime(exitedAt),
		}
	}
	oomKilledState := exitedState(137, finishedAt)
	oomKilledState.OOMKilled = true
	for name, test := range map[string]struct {
		state        container.State
		restartCount int
		want         wire.LocalRun
		wantRecheck  bool
	}{
		"created": {container.State{Status: container.StateCreated}, 0, wire.LocalRun{State: wire.LocalRunPending}, false},
		"running": {container.State{Status: container.StateRunning, Running: true}, 1, wire.LocalRun{
			State:         wire.LocalRunRunning,
			Attempts:      2,
			StartedUnixMs: createdAt.UnixMilli(),
		}, false},
		"running after an engine restart": {
			container.State{
				Status:     container.StateRunning,
				Running:    true,
				StartedAt:  formatTime(finishedAt),
				FinishedAt: formatTime(finishedAt),
			}, 0,
			wire.LocalRun{State: wire.LocalRunRunning, Attempts: 2, StartedUnixMs: createdAt.UnixMilli()}, false,
		},
		"cannot start": {
			container.State{Status: container.StateCreated, ExitCode: 127, Error: "no such file"}, 0,
			wire.LocalRun{
				State:       wire.LocalRunFailed,
				Attempts:    1,
				ExitCode:    127,
				Detail:      "Docker could not start it: no such file",
				EndedUnixMs: createdAt.UnixMilli(),
			}, false,
		},
		"between two attempts": {
			container.State{Status: container.StateRestarting, Running: true, Restarting: true, ExitCode: 3}, 1,
			wire.LocalRun{
				State:         wire.LocalRunRetrying,
				Arriving:      true,
				Attempts:      1,
				ExitCode:      3,
				Detail:        "exit status 3; attempt 1, will be retried",
				StartedUnixMs: createdAt.UnixMilli(),
			}, false,
		},
		"succeeded": {exitedState(0, finishedAt), 1, wire.LocalRun{
			State:         wire.LocalRunSucceeded,
			Attempts:      2,
			StartedUnixMs: createdAt.UnixMilli(),
			EndedUnixMs:   finishedAt.UnixMilli(),
		}, false},
		"failed too often": {
			oomKilledState, 2, wire.LocalRun{
				State:         wire.LocalRunFailed,
				Attempts:      3,
				ExitCode:      137,
				Detail:        "killed for exceeding its memory limit (OOMKilled)",
				StartedUnixMs: createdAt.UnixMilli(),
				EndedUnixMs:   finishedAt.UnixMilli(),
			}, false,
		},
		"stopped by the user": {
			exitedState(143, finishedAt), 0, wire.LocalRun{
				State:         wire.LocalRunFailed,
				Attempts:      1,
				ExitCode:      143,
				Detail:        "exit status 143 (signal: terminated)",
				StartedUnixMs: createdAt.UnixMilli(),
				EndedUnixMs:   finishedAt.UnixMilli(),
			}, false,
		},
		"stopped just now, perhaps by an engine shutdown": {
			exitedState(143, time.Now()), 0, wire.LocalRun{
				State:         wire.LocalRunRetrying,
				Attempts:      1,
				ExitCode:      143,
				Detail:        "exit status 143 (signal: terminated)",
				StartedUnixMs: createdAt.UnixMilli(),
			}, true,
		},
	} {
		c := &container.InspectResponse{
			Created:         formatTime(createdAt),
			State:           &test.state,
			RestartCount:    test.restartCount,
			NetworkSettings: &container.NetworkSettings{},
			Config:          &container.Config{},
			HostConfig: &container.HostConfig{
				RestartPolicy: container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: 2},
			},
		}
		if got, recheckDelay := runStateOf(c, nil); got != test.want || (recheckDelay > 0) != test.wantRecheck {
			t.Errorf("%s: %+v, wait %v\nwant %+v", name, got, recheckDelay, test.want)
		}
	}
}

// The deadline covers all attempts of a run, and is derived from the container alone, so any agent can
// enforce it.
func TestRunDeadline(t *testing.T) {
	t.Parallel()
	running := container.State{Status: container.StateRunning, Running: true}
	restarting := container.State{Status: container.StateRestarting, Running: true, Restarting: true}
	timestampAgo := func(ago time.Duration) string { return time.Now().Add(-ago).UTC().Format(time.RFC3339Nano) }
	exitedState := func(code int, ago time.Duration) container.State {
		return container.State{Status: container.StateExited, ExitCode: code, FinishedAt: timestampAgo(ago)}
	}
	for name, c := range map[string]struct {
		state            container.State
		deadlineSeconds  string // the container was created a minute ago
		wantStop         bool   // the run must be stopped now
		wantRecheck      bool   // the run must be checked again at its deadline
		wantState        string // the run's state
		wantPastDeadline bool   // the detail names the deadline
	}{
		"without a deadline":                   {running, "", false, false, wire.LocalRunRunning, false},
		"running before the deadline":          {running, "90", false, true, wire.LocalRunRunning, false},
		"running past the deadline":            {running, "50", true, false, wire.LocalRunRunning, false},
		"restarting past the deadline":         {restarting, "50", true, false, wire.LocalRunRetrying, false},
		"killed at the deadline":               {exitedState(137, 0), "50", false, false, wire.LocalRunFailed, true},
		"stopped at the deadline, exit code 0": {exitedState(0, 0), "50", false, false, wire.LocalRunFailed, true},
		"done in time": {exitedState(0, 20*time.Second), "50", false, false,
			wire.LocalRunSucceeded, false},
		"failed in time, no time left for a retry": {exitedState(3, 20*time.Second), "50", false, false,
			wire.LocalRunFailed, true},
		"failed in time, and retried": {exitedState(3, time.Second), "90", false, false,
			wire.LocalRunRetrying, false},
	} {
		inspected := &container.InspectResponse{
			Created:         timestampAgo(time.Minute),
			State:           &c.state,
			NetworkSettings: &container.NetworkSettings{},
			Config:          &container.Config{Labels: map[string]string{label.Deadline: c.deadlineSeconds}},
			HostConfig: &container.HostConfig{RestartPolicy: container.RestartPolicy{
				Name:              container.RestartPolicyOnFailure,
				MaximumRetryCount: 2,
			}},
		}
		expired, remaining := checkDeadline(inspected)
		state, _ := runStateOf(inspected, nil)
		pastDeadline := strings.HasPrefix(state.Detail, job.ReasonDeadlineExceeded)
		if expired != c.wantStop || (remaining > 0) != c.wantRecheck || state.State != c.wantState ||
			pastDeadline != c.wantPastDeadline {
			t.Errorf("%s: stop %t, again in %v, %+v", name, expired, remaining, state)
		}
	}
}

func TestAddressesOnSharedNetworksArePublishedUntilExit(t *testing.T) {
	t.Parallel()
	shared := []string{"a", "b"}
	backup := backupContainer()
	backup.NetworkSettings.Networks = map[string]*network.EndpointSettings{
		"a":   {IPAddress: netip.MustParseAddr("10.1.0.5"), GlobalIPv6Address: netip.MustParseAddr("fd00::5")},
		"b":   {IPAddress: netip.MustParseAddr("10.2.0.5")},
		"own": {IPAddress: netip.MustParseAddr("10.3.0.5")},
	}
	const all = "10.1.0.5 fd00::5 10.2.0.5"
	for status, want := range map[container.ContainerState]string{
		container.StateRunning: all, container.StatePaused: all, container.StateRestarting: "", container.StateExited: "",
	} {
		backup.State.Status = status
		if run, _ := runStateOf(backup, shared); run.Addresses != want {
			t.Errorf("%s: a run has %q, want %q", status, run.Addresses, want)
		}
	}
}
