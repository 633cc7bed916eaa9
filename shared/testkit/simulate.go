package testkit

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"runtime/pprof"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/memnet"
)

// simulatedTestEnv names the test that a process runs in virtual time.
const simulatedTestEnv = "SLIMFAAS_SIMULATE"

// Simulate runs test in virtual time (see testing/synctest), on an in-memory network. Package socket, FreeAddresses,
// NewProxy, Client and http.DefaultTransport use that network. Files are real, and take no time.
//
// Simulate must be the whole body of a test or subtest, and calls t.Parallel. The test runs in a child process,
// because libraries such as nats.go pool timers globally, and a timer cannot leave its synctest bubble. To run one
// test without a child, as a debugger needs, select it with -run and set SLIMFAAS_SIMULATE to its name.
func Simulate(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	if os.Getenv(simulatedTestEnv) != t.Name() {
		t.Parallel()
		simulateInChild(t)
		return
	}
	network := &memnet.Network{}
	memnet.Install(network)
	transport := &http.Transport{DialContext: network.DialContext}
	http.DefaultTransport = transport
	Client.Transport = transport
	defer func() {
		if r := recover(); r != nil && !isLeakOfRaftFutures(r) {
			panic(r)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		// The clock stops when the test ends, so goroutines that still wait for a timer would count as leaked.
		t.Cleanup(func() {
			transport.CloseIdleConnections()
			time.Sleep(2 * Deadline)
		})
		test(t)
	})
}

// isLeakOfRaftFutures reports whether synctest has panicked only because goroutines still wait for futures of
// hashicorp/raft. That library never completes those that are queued when it shuts down.
func isLeakOfRaftFutures(panicValue any) bool {
	if !strings.Contains(fmt.Sprint(panicValue), "blocked goroutines remain") {
		return false
	}
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2)
	leaked := strings.Count(stacks.String(), ", synctest bubble ")
	return leaked > 0 && leaked == strings.Count(stacks.String(), "raft.(*deferError).Error(")
}

// simulateInChild runs only the test t in a new process, and adopts its result.
func simulateInChild(t *testing.T) {
	t.Helper()
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	args := []string{"-test.run=" + pattern, "-test.v"}
	if deadline, ok := t.Deadline(); ok {
		// A child that hangs must print its goroutines before this process times out.
		args = append(args, "-test.timeout="+(time.Until(deadline)*3/4).String())
	}
	for _, name := range []string{"test.short", "test.gocoverdir"} {
		args = append(args, "-"+name+"="+flag.Lookup(name).Value.String())
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], args...) //nolint:gosec // this very program
	cmd.Env = append(os.Environ(), simulatedTestEnv+"="+t.Name(), "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	output, err := cmd.CombinedOutput()
	hasResult := func(result string) bool { return bytes.Contains(output, []byte("--- "+result+": "+t.Name()+" (")) }
	switch {
	case err != nil:
		t.Fatalf("in virtual time: %v\n%s", err, output)
	case hasResult("SKIP"):
		t.Skipf("in virtual time:\n%s", output)
	case !hasResult("PASS"):
		t.Fatalf("the child process did not run the test; give it the same name in every run:\n%s", output)
	default:
		t.Logf("in virtual time:\n%s", output)
	}
}

// listen is socket.Listen. The tests of that package import this one.
func listen(ctx context.Context, address string) (net.Listener, error) {
	if network := memnet.Installed(); network != nil {
		return network.Listen(address)
	}
	return (&net.ListenConfig{}).Listen(ctx, "tcp", address)
}

func dial(ctx context.Context, address string) (net.Conn, error) {
	if network := memnet.Installed(); network != nil {
		return network.DialContext(ctx, "tcp", address)
	}
	return (&net.Dialer{Timeout: Deadline}).DialContext(ctx, "tcp", address)
}
