package replicas

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// serveAsOtherProgram opens port as soon as it is free, and counts the requests to it.
func serveAsOtherProgram(t *testing.T, port int) *atomic.Int32 {
	t.Helper()
	var listener net.Listener
	testkit.Eventually(t, testkit.Deadline, "the port is free", func() bool {
		var err error
		listener, err = net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
		return err == nil
	})
	var requests atomic.Int32
	server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) })}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return &requests
}

func TestShutdownHookIsNotPostedToAnotherProgram(t *testing.T) {
	t.Parallel()
	port := allocateTestPort(t)
	requests := serveAsOtherProgram(t, port)
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Command = []string{"sleep", "1000"} // like a file watcher whose server could not bind
		f.Spec.ReplicasMin = 1
		f.Spec.Port = port
		f.Shutdown.Path = "/shutdown"
	})
	fixture.waitFor("started", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 1 && w.Replicas[0].PID != 0 })
	fixture.scale(0, 1)
	fixture.waitFor("gone", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 0 })
	if got := requests.Load(); got != 0 {
		t.Errorf("the other program got %d requests, want 0", got)
	}
}

func TestAddressIsWithdrawnWhenAnotherProgramTakesThePort(t *testing.T) {
	t.Parallel()
	for name, configure := range map[string]func(f *manifest.Function, port int){
		"annotated port":  func(f *manifest.Function, port int) { f.Spec.Port = port },
		"no health check": func(f *manifest.Function, _ int) { f.Health.None = true },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			port, pidFile := allocateTestPort(t), filepath.Join(t.TempDir(), "pid")
			fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
				const watcher = `sh -c 'echo $$ >"%s"; exec env -u SLIMFAAS_PORT PORT=%d %s'; exec sleep 1000`
				f.Command = []string{"sh", "-c", fmt.Sprintf(watcher, pidFile, port, stubExecutable)}
				f.Spec.ReplicasMin = 1
				f.Health.Period = 20 * time.Millisecond
				configure(f, port)
			})
			fixture.waitFor("ready", func(w wire.LocalWorkload) bool { return exactlyReady("0")(w) && w.Replicas[0].Port != 0 })
			text, _ := os.ReadFile(pidFile)
			pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
			if err != nil {
				t.Fatal(err)
			}
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			requests := serveAsOtherProgram(t, port)
			fixture.waitFor("no address", func(w wire.LocalWorkload) bool { return w.Replicas[0].Port == 0 })
			before := requests.Load()
			time.Sleep(2 * forwarderSocketDelay)
			if got := requests.Load() - before; got != 0 {
				t.Errorf("the other program was probed %d times as a forwarder, want 0", got)
			}
		})
	}
}

func TestWaitingFunctionLeavesThePortToAServerThatReloads(t *testing.T) {
	t.Parallel()
	port := allocateTestPort(t)
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasMin = 1
		f.Health.Period = time.Hour
	})
	fixture.waitFor("ready", exactlyReady("0"))
	fleet := fixture.fleet
	w := fleet.workloads[fixture.functionName]
	fleet.updateReplica(w, w.replicas[0], func(status *wire.LocalReplica) { status.Port = port }) // published, but closed
	waiter := newReplica("waiter", 1)
	time.AfterFunc(3*conflictPollInterval, func() { close(waiter.stopCh) })
	if !fleet.waitForFreePort(w, waiter, portConflict{port: port}) {
		t.Error("the wait ended while a replica's address had the port, want it to last until the stop")
	}
}
