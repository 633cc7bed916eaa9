package ports

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func none(int) bool { return false }

func take(t *testing.T, name string) *Block {
	t.Helper()
	block, err := TakeBlock(name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = block.Release() })
	return block
}

func TestTwoStacksThatRunHaveNoPortInCommon(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ports.json")
	first, second := take(t, path), take(t, path)
	if first.first == second.first {
		t.Errorf("both have the ports from %d", first.first)
	}
	if err := first.Release(); err != nil {
		t.Fatal(err)
	}
	if again := take(t, path); again.has(second.first) {
		t.Error("a block was given that is still held")
	}
}

// TestTheListOfTakenPortsIsOursAlone: everybody can make a file in the place that it lies in.
func TestTheListOfTakenPortsIsOursAlone(t *testing.T) {
	name := "slimfaas-ports-" + strconv.Itoa(os.Getuid())
	for what, prepare := range map[string]func(dir string) error{
		"a directory all can write to": func(dir string) error { return errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o777)) },
		"a link to somewhere else":     func(dir string) error { return os.Symlink(t.TempDir(), dir) },
	} {
		t.Setenv("TMPDIR", t.TempDir())
		dir := filepath.Join(os.TempDir(), name)
		if err := prepare(dir); err != nil {
			t.Fatal(err)
		}
		block, err := TakeBlock("x")
		if err == nil {
			_ = block.Release()
			t.Errorf("%s was used", what)
			continue
		}
		if !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "TMPDIR") {
			t.Errorf("%s: %q does not say what to do", what, err)
		}
	}
}

func TestPortsStayAcrossRestartsAndABusyOneIsChosenAnew(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ports.json")
	wants := []Want{{Process: "queue-0", Use: "raft"}, {Process: "queue-0", Use: "api"}, {Process: "edge-0", Use: "admin"}}
	block := take(t, path)
	first, err := block.Choose(path, wants, none)
	if err != nil {
		t.Fatal(err)
	}
	second, err := block.Choose(path, wants, none)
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
	third, err := block.Choose(path, wants, none)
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

func TestABusyFixedPortNamesPortAndHolder(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	path := filepath.Join(t.TempDir(), "ports.json")
	_, err = take(t, path).Choose(path, []Want{{Process: "edge-0", Use: "public", Fixed: port}}, none)
	var busy *Busy
	if !errors.As(err, &busy) {
		t.Fatalf("got %v, want a Busy", err)
	}
	for _, part := range []string{fmt.Sprint(port), "edge-0", fmt.Sprintf("pid %d", os.Getpid())} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q does not say %q", err, part)
		}
	}
}

func TestChosenPortsAvoidTheFunctions(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ports.json")
	block := take(t, path)
	book, err := block.Choose(path, []Want{{Process: "a", Use: "x"}}, func(port int) bool { return port == block.first })
	if err != nil {
		t.Fatal(err)
	}
	if book["a"]["x"] == block.first {
		t.Error("a port of the functions was chosen")
	}
}

// TestTwoStacksGiveNoFunctionTheSamePort: also where both have the same few ports, and none of their functions listens yet.
func TestTwoStacksGiveNoFunctionTheSamePort(t *testing.T) {
	t.Parallel()
	_, high := ours()
	first, second := NewRange(high-19, high), NewRange(high-19, high)
	seen := map[int]bool{}
	for i := range 8 {
		for _, r := range []*Range{first, second} {
			port, err := r.Take()
			if err != nil {
				t.Skipf("the machine uses this range: %v", err)
			}
			defer r.Give(port)
			if seen[port] {
				t.Errorf("port %d is given to two functions, after %d", port, i)
			}
			seen[port] = true
		}
	}
}

// TestFunctionsAreNotGivenThePortsThatOthersWillWant: unless there are no others.
func TestFunctionsAreNotGivenThePortsThatOthersWillWant(t *testing.T) {
	t.Parallel()
	r := NewRange(8079, 8081)
	first, err := r.Take()
	if err != nil {
		t.Skipf("the machine uses this range: %v", err)
	}
	defer r.Give(first)
	if first != 8079 && free(8079) {
		t.Errorf("the first port is %d", first)
	}
	if second, err := r.Take(); err == nil {
		r.Give(second)
	} else if free(8080) {
		t.Errorf("8080 is not given where nothing else is left: %v", err)
	}
}

func TestARangeGoesRoundBeforeItRepeats(t *testing.T) {
	t.Parallel()
	low, _ := ours()
	r := NewRange(low, low+3)
	seen := map[int]bool{}
	for range 3 {
		port, err := r.Take()
		if err != nil {
			t.Skipf("the machine uses this range: %v", err)
		}
		r.Give(port)
		if seen[port] {
			t.Errorf("port %d came back at once", port)
		}
		seen[port] = true
	}
	if len(r.out) > 0 {
		t.Fatalf("ports that were given back are still out: %v", r.out)
	}
	for range 4 {
		if _, err := r.Take(); err != nil {
			t.Skipf("the machine uses this range: %v", err)
		}
	}
	if _, err := r.Take(); err == nil {
		t.Error("a fifth port of four was handed out")
	}
}

func TestAProcessWithConnectionsIsCalled(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	port := listener.Addr().(*net.TCPAddr).Port
	if Called(port) {
		t.Error("called without a connection")
	}
	caller, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer caller.Close()
	if !Called(port) {
		t.Error("a connection is not seen")
	}
}
