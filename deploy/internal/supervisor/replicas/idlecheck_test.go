package replicas

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestAddressIsWithdrawnWhenTheIdleCheckPortCloses(t *testing.T) {
	t.Parallel()
	target, pidFile := allocateTestPort(t), filepath.Join(t.TempDir(), "pid")
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Command = []string{"sh", "-c", fmt.Sprintf("env -u SLIMFAAS_PORT PORT=%d %s & echo $! > %s; %[2]s",
			target, stubExecutable, pidFile)}
		f.Spec.IdleCheck = &function.IdleCheck{Path: "/", Port: target}
		f.Health.Period = 50 * time.Millisecond
	})
	fixture.scale(1, 1)
	fixture.waitFor("ready", exactlyReady("0"))
	text, err := os.ReadFile(pidFile)
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	fixture.waitFor("no address", func(w wire.LocalWorkload) bool { return w.Replicas[0].Host == "" })
}

func TestUnreadyReplicaIsStillMeasured(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Health.Period = 50 * time.Millisecond
		f.Health.Timeout = 500 * time.Millisecond
		f.Spec.IdleCheck = &function.IdleCheck{CPUBelow: 5, MaxDelay: time.Hour}
	})
	fixture.scale(1, 1)
	fixture.waitFor("ready", exactlyReady("0"))
	pid := fixture.state.Replicas[0].PID
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGCONT) })
	fixture.waitFor("unready", func(w wire.LocalWorkload) bool { return w.Replicas[0].State == wire.LocalNotReady })
	if !slices.ContainsFunc(fixture.fleet.UsageSources(t.Context()), func(c agentapi.Consumer) bool {
		return c.Function == fixture.functionName
	}) {
		t.Error("the unready replica is not measured")
	}
}

func TestIdleCheckDelaysReplacingAnUnreadyProcess(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	now, check := time.Now(), &function.IdleCheck{MaxDelay: time.Hour}
	for _, test := range []struct {
		check          *function.IdleCheck
		unreadyFor     time.Duration
		wasReady, want bool
	}{
		{check, 10 * time.Minute, true, true},
		{check, time.Hour, true, false},
		{check, 10 * time.Minute, false, false},
		{nil, 10 * time.Minute, true, false},
	} {
		m := monitor{
			workload: &workload{fn: manifest.Function{Spec: function.Specification{IdleCheck: test.check}}},
			health:   &healthState{wasEverReady: test.wasReady, notReadySince: now.Add(-test.unreadyFor)},
			port:     listener.Addr().(*net.TCPAddr).Port,
		}
		if got := m.mayBeTooBusy(now); got != test.want {
			t.Errorf("%+v: mayBeTooBusy() = %t, want %t", test, got, test.want)
		}
	}
}
