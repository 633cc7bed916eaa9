package ports

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// avoidNone is a filter for AssignPorts that excludes no port.
func avoidNone(int) bool { return false }

// mustReserveBlock reserves a Block, the range of ports of one stack, until the test ends. The hash of name selects the
// block that is tried first.
func mustReserveBlock(t *testing.T, name string) *Block {
	t.Helper()
	block, err := ReserveBlock(name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = block.Release() })
	return block
}

// A child process holds copies of its parent's sockets until it has started its program. No test of this package
// that starts processes is parallel, because it would keep the closed listeners of the others open.
func TestPortStaysFreeWhileProcessesStart(t *testing.T) {
	testkit.SkipIfShort(t)
	_, portText, _ := net.SplitHostPort(testkit.FreeAddresses(t, 1)[0])
	port, _ := strconv.Atoi(portText)
	done := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < 200 && err == nil; i++ {
			err = exec.Command("true").Run()
		}
		done <- err
	}()
	busyCount := 0
	for len(done) == 0 {
		if !isFree(port) {
			busyCount++
		}
	}
	if err := <-done; err != nil || busyCount > 0 {
		t.Errorf("the free port counted as busy %d times (%v)", busyCount, err)
	}
}

func TestRunningStacksGetDifferentBlocks(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ports.json")
	first, second := mustReserveBlock(t, path), mustReserveBlock(t, path)
	if first.firstPort == second.firstPort {
		t.Errorf("both have the ports from %d", first.firstPort)
	}
	if err := first.Release(); err != nil {
		t.Fatal(err)
	}
	if again := mustReserveBlock(t, path); again.contains(second.firstPort) {
		t.Error("a block was given that is still held")
	}
}

// Blocks are reserved with lock files. Their directory lies in the temporary directory, where any user could
// have created it first.
func TestReserveBlockRejectsUnsafeLockDir(t *testing.T) {
	name := "slimfaas-ports-" + strconv.Itoa(os.Getuid())
	for description, prepare := range map[string]func(dir string) error{
		"a directory all can write to": func(dir string) error {
			return errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o777))
		},
		"a link to somewhere else": func(dir string) error { return os.Symlink(t.TempDir(), dir) },
	} {
		t.Setenv("TMPDIR", t.TempDir())
		dir := filepath.Join(os.TempDir(), name)
		if err := prepare(dir); err != nil {
			t.Fatal(err)
		}
		block, err := ReserveBlock("x")
		if err == nil {
			_ = block.Release()
			t.Errorf("%s was used", description)
			continue
		}
		if !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "TMPDIR") {
			t.Errorf("%s: %q does not say what to do", description, err)
		}
	}
}

func TestAssignPortsKeepsPortsAcrossRestartsUnlessBusy(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ports.json")
	requests := []Request{
		{Process: "queue-0", Purpose: "raft"}, {Process: "queue-0", Purpose: "api"}, {Process: "edge-0", Purpose: "admin"},
	}
	block := mustReserveBlock(t, path)
	first, err := block.AssignPorts(path, requests, avoidNone)
	if err != nil {
		t.Fatal(err)
	}
	second, err := block.AssignPorts(path, requests, avoidNone)
	if err != nil {
		t.Fatal(err)
	}
	if first.String() != second.String() {
		t.Errorf("the second start has %v, the first had %v", second, first)
	}
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", first["queue-0"]["api"]))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	third, err := block.AssignPorts(path, requests, avoidNone)
	if err != nil {
		t.Fatal(err)
	}
	if third["queue-0"]["api"] == first["queue-0"]["api"] {
		t.Error("a port somebody listens on was chosen")
	}
	if third["queue-0"]["raft"] != first["queue-0"]["raft"] || third["edge-0"]["admin"] != first["edge-0"]["admin"] {
		t.Errorf("ports that were free changed: %v, before %v", third, first)
	}
}

func TestBusyErrorNamesPortAndProcess(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	path := filepath.Join(t.TempDir(), "ports.json")
	_, err = mustReserveBlock(t, path).AssignPorts(path, []Request{
		{Process: "edge-0", Purpose: "public", FixedPort: port},
	}, avoidNone)
	if _, ok := errors.AsType[*BusyError](err); !ok {
		t.Fatalf("got %v, want a BusyError", err)
	}
	for _, part := range []string{fmt.Sprint(port), "edge-0", fmt.Sprintf("pid %d", os.Getpid())} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q does not say %q", err, part)
		}
	}
}

func TestAssignPortsSkipsAvoidedPorts(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ports.json")
	block := mustReserveBlock(t, path)
	assigned, err := block.AssignPorts(path, []Request{{Process: "a", Purpose: "x"}}, func(port int) bool {
		return port == block.firstPort
	})
	if err != nil {
		t.Fatal(err)
	}
	if assigned["a"]["x"] == block.firstPort {
		t.Error("a port of the functions was chosen")
	}
}

// Nothing listens on the allocated ports, so only the per-port file locks keep the two allocators apart.
func TestOverlappingAllocatorsNeverAllocateSamePort(t *testing.T) {
	t.Parallel()
	_, high := stackPortRange()
	first, second := NewAllocator(high-19, high), NewAllocator(high-19, high)
	seen := map[int]bool{}
	for i := range 8 {
		for _, allocator := range []*Allocator{first, second} {
			port, err := allocator.Allocate()
			if err != nil {
				t.Skipf("the machine uses this range: %v", err)
			}
			defer allocator.Release(port)
			if seen[port] {
				t.Errorf("port %d is given to two functions, after %d", port, i)
			}
			seen[port] = true
		}
	}
}

// 8080 and 8081 are default ports of common applications, and are left to them as long as possible.
func TestAllocatorUsesCommonDefaultPortsLast(t *testing.T) {
	t.Parallel()
	allocator := NewAllocator(8079, 8081)
	first, err := allocator.Allocate()
	if err != nil {
		t.Skipf("the machine uses this range: %v", err)
	}
	defer allocator.Release(first)
	if first != 8079 && isFree(8079) {
		t.Errorf("the first port is %d", first)
	}
	if second, err := allocator.Allocate(); err == nil {
		allocator.Release(second)
	} else if isFree(8080) {
		t.Errorf("8080 is not given where nothing else is left: %v", err)
	}
}

func TestAllocatorCyclesBeforeReusingPort(t *testing.T) {
	t.Parallel()
	const low = 19800 // below the blocks, whose ports other tests and stacks may hold
	allocator := NewAllocator(low, low+3)
	seen := map[int]bool{}
	for range 3 {
		port, err := allocator.Allocate()
		if err != nil {
			t.Skipf("the machine uses this range: %v", err)
		}
		allocator.Release(port)
		if seen[port] {
			t.Errorf("port %d came back at once", port)
		}
		seen[port] = true
	}
	if len(allocator.allocated) > 0 {
		t.Fatalf("released ports are still allocated: %v", allocator.allocated)
	}
	for range 4 {
		if _, err := allocator.Allocate(); err != nil {
			t.Skipf("the machine uses this range: %v", err)
		}
	}
	if _, err := allocator.Allocate(); err == nil {
		t.Error("a fifth port of four was handed out")
	}
}
