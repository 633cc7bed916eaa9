package replicas

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

func allocateTestPort(t *testing.T) int {
	t.Helper()
	port, err := testPorts.Allocate()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { testPorts.Release(port) })
	return port
}

func TestTargetPortMustBelongToTheFunction(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = other.Close() })
	for want, target := range map[string]int{
		"belongs to another program": other.Addr().(*net.TCPAddr).Port, "it is not listening on port": allocateTestPort(t),
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
				f.Spec.Listen = []function.ListenPort{{Port: 1, ReplicaPort: target, TCP: true}}
			})
			fixture.scale(1, 1)
			fixture.waitFor("the reason", hasDetail(want))
			for _, state := range fixture.stateHistory {
				if len(state.Replicas) > 0 && state.Replicas[0].Host != "" {
					t.Fatalf("the edges were given an address: %+v", state.Replicas[0])
				}
			}
		})
	}
}

func TestFunctionThatListensOnItsTargetPortIsReady(t *testing.T) {
	t.Parallel()
	target := allocateTestPort(t)
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Command = []string{"sh", "-c", fmt.Sprintf("env -u SLIMFAAS_PORT PORT=%d %s & %[2]s", target, stubExecutable)}
		f.Spec.Listen = []function.ListenPort{{Port: 1, ReplicaPort: target, TCP: true}}
	})
	fixture.scale(1, 1)
	fixture.waitFor("ready", exactlyReady("0"))
}

func TestFunctionThatTakesItsOwnEdgePortIsStopped(t *testing.T) {
	t.Parallel()
	port := allocateTestPort(t)
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Command = []string{"env", "-u", "SLIMFAAS_PORT", "PORT=" + strconv.Itoa(port), stubExecutable}
		f.Spec.Listen = []function.ListenPort{{Port: port}}
	})
	fixture.scale(1, 1)
	fixture.waitFor("the remedy", hasDetail(manifest.DescribeEdgePortConflict(port)))
}

func TestSocketOpenedJustBeforeTheStartIsNoForwarder(t *testing.T) {
	t.Parallel()
	for range 20 {
		if _, err := sockowner.ListListenersCached(0); err != nil { // as the poll of another replica does
			t.Fatal(err)
		}
		other, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = other.Close() })
		tracker, err := newListenerTracker()
		if err != nil {
			t.Fatal(err)
		}
		sockets, err := sockowner.ListListeners()
		if err != nil {
			t.Fatal(err)
		}
		port := other.Addr().(*net.TCPAddr).Port
		if !slices.ContainsFunc(sockets, func(s sockowner.Socket) bool {
			return s.Port == port && tracker.foreignSockets[s.ID] != nil
		}) {
			t.Fatalf("the tracker has not ruled out port %d", port)
		}
	}
}
