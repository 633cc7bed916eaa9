//go:build bench

package bench

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/slimfaas/slimfaas/integration/internal/child"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const peerNodes = 3

// jetStreamPeer is the system that SlimFaas's queue is compared with: a three-node NATS JetStream cluster
// with one replicated, file-backed stream and an HTTP gateway.
type jetStreamPeer struct {
	leaderURL   string // URL of the node that leads the stream
	gatewayAddr string // host:port
	pids        []int
}

// startPeer runs a jetStreamPeer until the test ends. fsyncPolicy is "always" or "default". Each of
// consumers is FUNCTION,LIMIT,URL, and makes the gateway deliver that function's calls.
func startPeer(t *testing.T, fsyncPolicy string, consumers ...string) *jetStreamPeer {
	t.Helper()
	return startPeerWithNodes(t, peerNodes, fsyncPolicy, consumers...)
}

// startPeerWithNodes is like startPeer, with another number of nodes.
func startPeerWithNodes(t *testing.T, nodes int, fsyncPolicy string, consumers ...string) *jetStreamPeer {
	t.Helper()
	dir := t.TempDir()
	ports := freePorts(t, 2*nodes+1)
	clientPorts, routePorts, gateway := ports[:nodes], ports[nodes:2*nodes], ports[2*nodes]
	p := &jetStreamPeer{gatewayAddr: "127.0.0.1:" + gateway}
	var readyWaiters []func()
	launch := func(args ...string) {
		pid, waitUntilReady := startProgram(t, "peer", args...)
		p.pids, readyWaiters = append(p.pids, pid), append(readyWaiters, waitUntilReady)
	}
	for i := range nodes {
		launch("server", fmt.Sprintf("n%d", i), filepath.Join(dir, fmt.Sprintf("n%d", i)), clientPorts[i], routePorts[i],
			strings.Join(routePorts, ","), fsyncPolicy)
	}
	for _, waitUntilReady := range readyWaiters {
		waitUntilReady()
	}
	p.leaderURL = createStream(t, clientPorts)
	launch(append([]string{"gateway", p.gatewayAddr, p.leaderURL}, consumers...)...)
	readyWaiters[nodes]()
	return p
}

// createStream creates the stream once the cluster is up and returns the URL of its leader. Publishing to the
// leader saves a hop.
func createStream(t *testing.T, clientPorts []string) string {
	t.Helper()
	conn, err := nats.Connect("nats://127.0.0.1:" + clientPorts[0])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	js, err := conn.JetStream(nats.MaxWait(2 * time.Second))
	if err != nil {
		t.Fatal(err)
	}
	config := &nats.StreamConfig{
		Name:     "CALLS",
		Subjects: []string{"calls.>"},
		Storage:  nats.FileStorage,
		Replicas: len(clientPorts),
	}
	var leaderURL string
	err = testkit.Poll(t.Context(), 30*time.Second, 100*time.Millisecond, func() error {
		if _, err := js.AddStream(config); err != nil {
			return err
		}
		info, err := js.StreamInfo("CALLS")
		if err != nil {
			return err
		}
		if len(clientPorts) == 1 {
			leaderURL = conn.ConnectedUrl()
			return nil
		}
		group := info.Cluster
		if group == nil || len(group.Replicas) != len(clientPorts)-1 || !strings.HasPrefix(group.Leader, "n") {
			return fmt.Errorf("no leader or missing replicas: %+v", group)
		}
		leaderURL = "nats://127.0.0.1:" + clientPorts[group.Leader[1]-'0']
		return nil
	})
	if err != nil {
		t.Fatalf("the peer's stream is not ready after 30 s: %v", err)
	}
	return leaderURL
}

// measureClient measures synchronous publishers that share one NATS connection.
func (p *jetStreamPeer) measureClient(t *testing.T, callers int, warmUpDuration, duration time.Duration) sample {
	t.Helper()
	conn, err := nats.Connect(p.leaderURL)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	js, err := conn.JetStream()
	if err != nil {
		t.Fatal(err)
	}
	return measureWithCPU(p.pids, measuredFraction(warmUpDuration, duration), func() sample {
		return generateLoad(t, callers, warmUpDuration, duration, func(int) (callFunc, func()) {
			return func(_ context.Context, n int) error {
				_, err := js.PublishMsg(&nats.Msg{Subject: "calls.sink", Data: payloadFor(n)})
				return err
			}, func() {}
		})
	})
}

// measureHTTP measures the accept rate through the gateway.
func (p *jetStreamPeer) measureHTTP(t *testing.T, callers int, warmUpDuration, duration time.Duration) sample {
	t.Helper()
	return measureWithCPU(p.pids, measuredFraction(warmUpDuration, duration), func() sample {
		return generateAsyncHTTPLoad(t, p.gatewayAddr, callers, warmUpDuration, duration)
	})
}

func generateAsyncHTTPLoad(t *testing.T, addr string, callers int, warmUpDuration, duration time.Duration) sample {
	t.Helper()
	return generateLoad(t, callers, warmUpDuration, duration, func(int) (callFunc, func()) {
		c := dial(t, addr)
		return func(_ context.Context, n int) error { return c.postAsync("/async-function/sink/x", payloadFor(n)) }, c.close
	})
}

// startProgram runs one of this package's commands until the test ends. waitUntilReady blocks until the
// command prints "ready".
func startProgram(t *testing.T, program string, args ...string) (pid int, waitUntilReady func()) {
	t.Helper()
	cmd := exec.Command(filepath.Join(programDir, program), args...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = child.GroupAttr(syscall.SIGKILL)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		timer := time.AfterFunc(10*time.Second, func() { _ = cmd.Process.Kill() })
		_ = cmd.Wait()
		timer.Stop()
	})
	return cmd.Process.Pid, func() {
		t.Helper()
		if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != "ready\n" {
			t.Fatalf("%s %v did not say ready: %q %v", program, args, line, err)
		}
	}
}

// freePorts returns n ports that are currently unused.
func freePorts(t *testing.T, n int) []string {
	t.Helper()
	var ports []string
	var listeners []net.Listener
	for range n {
		l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners = append(listeners, l)
		_, port, _ := net.SplitHostPort(l.Addr().String())
		ports = append(ports, port)
	}
	for _, l := range listeners {
		_ = l.Close()
	}
	return ports
}
