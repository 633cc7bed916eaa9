package eventloop_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// runIP runs commands of iproute2 in the network namespace of the calling thread.
func runIP(commands ...string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %q: %w: %s", commands, err, output)
	}
	return nil
}

// listenInOtherNamespace returns a listener behind a veth pair. Over loopback, Linux would reuse ports in TIME_WAIT.
func listenInOtherNamespace(t *testing.T, subnet int) net.Listener {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	runtime.LockOSThread() // after a failure, the thread ends with the test
	home, err := os.Open("/proc/thread-self/ns/net")
	must(err)
	defer home.Close()
	link, prefix := fmt.Sprint("edge", subnet), fmt.Sprint("10.0.", subnet)
	must(unix.Unshare(unix.CLONE_NEWNET))
	must(runIP(fmt.Sprintf("link add name eth0 type veth peer name %s netns /proc/%d/fd/%d", link, os.Getpid(), home.Fd()),
		"address add "+prefix+".2/24 dev eth0", "link set eth0 up"))
	l, err := net.Listen("tcp", prefix+".2:8080")
	must(err)
	must(unix.Setns(int(home.Fd()), unix.CLONE_NEWNET))
	runtime.UnlockOSThread()
	must(runIP("address add "+prefix+".1/24 dev "+link, "link set "+link+" up"))
	// The kernel activates a link in the background, and drops packets until then.
	probe, err := net.DialTimeout("tcp", l.Addr().String(), testkit.Deadline)
	must(err)
	defer probe.Close()
	accepted, err := l.Accept()
	must(err)
	must(accepted.Close())
	return l
}

// flood is a kind of traffic in which a server rejects every POST without reading its body.
type flood struct {
	name         string
	usesLoop     bool
	bodyBytes    int
	extraField   string // of the response
	serverCloses bool   // after the edge has closed; otherwise it keeps the connection and never reads again
}

var floods = []flood{
	{name: "event loop", usesLoop: true, bodyBytes: 1 << 10, serverCloses: true},
	{name: "goroutines", bodyBytes: 1 << 10, serverCloses: true},
	{name: "server never closes", usesLoop: true, bodyBytes: 1 << 10},
	{name: "close is announced", usesLoop: true, bodyBytes: 1 << 10, extraField: "Connection: close\r\n"},
	{name: "upload stalls", usesLoop: true, bodyBytes: 32 << 10},
}

// rejectionText needs several packets, so that an early reset would cut it.
var rejectionText = strings.Repeat("no", 2000)

// startServer returns the server's address, and the number of resets that it has read.
func (f flood) startServer(t *testing.T, subnet int) (address string, resets *atomic.Int64) {
	l := listenInOtherNamespace(t, subnet)
	raw, _ := l.(*net.TCPListener).SyscallConn()
	_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 4<<10) })
	response := fmt.Sprintf("HTTP/1.1 401 No\r\n%sContent-Length: %d\r\n\r\n%s", f.extraField, len(rejectionText), rejectionText)
	resets = new(atomic.Int64)
	// The test has too few file descriptors to keep all connections, so it closes the oldest.
	var kept [2000]atomic.Pointer[net.TCPConn]
	var keptCount atomic.Int64
	keep := func(c *net.TCPConn) {
		if oldest := kept[keptCount.Add(1)%int64(len(kept))].Swap(c); oldest != nil {
			_ = oldest.Close()
		}
	}
	t.Cleanup(func() {
		for range len(kept) {
			keep(nil)
		}
	})
	serveConns(t, l, func(c *net.TCPConn) {
		readRawHeader(bufio.NewReader(c))
		_, _ = io.WriteString(c, response)
		if !f.serverCloses {
			keep(c)
			return
		}
		if _, err := io.Copy(io.Discard, c); errors.Is(err, unix.ECONNRESET) {
			resets.Add(1)
		}
		_ = c.Close()
	})
	return l.Addr().String(), resets
}

func (f flood) run(t *testing.T, subnet int, postCount int64) {
	address, resets := f.startServer(t, subnet)
	config := edgetest.Config{FastPath: true}
	if !f.usesLoop {
		config.ConfigureServer = func(o *httpserver.Options) { o.Parking = nil }
	}
	e := startEdge(t, config, address)
	request := rawPOST("/login", "a=b", strings.Repeat("x", f.bodyBytes))
	startedAt := time.Now()
	var sent atomic.Int64
	var callers sync.WaitGroup
	for range 16 {
		client := e.dial(t, externalCaller)
		callers.Go(func() {
			for sent.Add(1) <= postCount && !t.Failed() {
				_ = client.SetDeadline(time.Now().Add(time.Minute))
				switch got := client.roundTrip(request); {
				case got.status != http.StatusUnauthorized:
					t.Errorf("status = %d, want 401; body: %s", got.status, got.body)
				case got.body != rejectionText:
					t.Errorf("body = %q, want the function's %d bytes", got.body, len(rejectionText))
				}
			}
		})
	}
	callers.Wait()
	elapsed := time.Since(startedAt)
	if got := resets.Load(); got != 0 {
		t.Errorf("the server read %d resets, want 0", got)
	}
	ports := checkOccupiedPorts(t, address, elapsed)
	t.Logf("%s: %d rejected POSTs, %.0f per second, %d ports occupied",
		f.name, postCount, float64(postCount)/elapsed.Seconds(), ports)
}

// checkOccupiedPorts returns the number of sockets that lead to address, and checks that only the normal closes of the
// elapsed time have left one.
func checkOccupiedPorts(t *testing.T, address string, elapsed time.Duration) (ports int) {
	t.Helper()
	limit := 1100 + int(100*elapsed.Seconds())
	// The last FINs wait for their acknowledgement. After a minute, all sockets would be gone anyway.
	err := testkit.Poll(t.Context(), 20*time.Second, 50*time.Millisecond, func() error {
		sockets, err := exec.Command("ss", "-Htan", "dst", address).Output()
		ports = strings.Count(string(sockets), "\n")
		if ports > limit {
			return fmt.Errorf("%d ports are occupied, want at most %d", ports, limit)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	return ports
}

func runFloods(t *testing.T, postCount int64, floods ...flood) {
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("ip is not installed (apt-get install iproute2)")
	}
	if !edgetest.EnterNamespace(t) {
		return
	}
	for i, f := range floods {
		t.Run(f.name, func(t *testing.T) { f.run(t, i, postCount) })
	}
}

func TestFloodOfRejectionsLeavesPortsFree(t *testing.T) {
	testkit.SkipIfShort(t)
	postCount := int64(1600)
	if os.Getenv("SLIMFAAS_FULL") != "" {
		postCount = 100_000
	}
	runFloods(t, postCount, floods...)
}

func TestRejectionClosesConnectionNormally(t *testing.T) {
	t.Parallel()
	var readErrs sync.Map // a channel for each test
	forEachHTTP1Path(t, func(t *testing.T) []string {
		readErr := make(chan error, 1)
		readErrs.Store(t, readErr)
		return []string{startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
			// In a flood, this response would get a reset without a FIN.
			_, _ = io.WriteString(c, "HTTP/1.1 401 No\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
			_, err := c.Read(make([]byte, 1))
			readErr <- err
		})}
	}, func(t *testing.T, _ *testEdge, dial func(byte) *clientConn) {
		if got := dial(externalCaller).roundTrip(rawPOST("/login", "a=b", "x")); got.status != http.StatusUnauthorized {
			t.Fatalf("status = %d, want 401", got.status)
		}
		readErr, _ := readErrs.Load(t)
		if err := <-readErr.(chan error); !errors.Is(err, io.EOF) {
			t.Errorf("the server's read returned %v, want EOF", err)
		}
	})
}
