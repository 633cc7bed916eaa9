package sockowner

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// openConn returns a new connection and its client's socket, which only the caller holds.
func openConn(t *testing.T, address string) (Conn, *os.File) {
	t.Helper()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Skipf("this machine cannot listen on %s: %v", address, err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	client, err := net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	socket, err := client.File()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	return connBetween(client.LocalAddr().String(), client.RemoteAddr().String()), socket
}

// startGroup runs a script in a new process group, with the socket as descriptor 3. It returns once the script has
// printed a line. The script must end with its input.
func startGroup(t *testing.T, script string, socket *os.File) *exec.Cmd {
	t.Helper()
	input, endInput, inputErr := os.Pipe()
	leader := exec.Command("sh", "-c", script)
	leader.Stdin = input
	leader.ExtraFiles = []*os.File{socket}
	leader.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	output, outputErr := leader.StdoutPipe()
	if err := errors.Join(inputErr, outputErr, leader.Start(), input.Close(), socket.Close()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = endInput.Close()
		_ = leader.Wait()
	})
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	return leader
}

func TestFindsDescendantOnEveryKernel(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		t.Run(address, func(t *testing.T) {
			conn, socket := openConn(t, address)
			group := startGroup(t, `exec 4<&0; setsid cat <&4 & exec 3<&-; echo; wait`, socket).Process.Pid
			for _, k := range []kernel{kernelFeatures(), {}} {
				if got, err := k.findGroup(conn, []int{group}); got != group || err != nil {
					t.Errorf("%+v: findGroup() = %d, %v, want %d", k, got, err, group)
				}
			}
		})
	}
}

// The test is the supervisor, and its own child the edge.
func TestFindsOrphanThatParentHasAdopted(t *testing.T) {
	const variable = "TEST_ORPHANS_CONNECTION"
	if text := os.Getenv(variable); text != "" {
		var client, server string
		var group int
		_, _ = fmt.Sscan(text, &client, &server, &group)
		if got, err := finderOf(group).Find(t.Context(), connBetween(client, server)); got != group || err != nil {
			t.Errorf("Find() = %d, %v, want %d", got, err, group)
		}
		return
	}
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0) })
	conn, socket := openConn(t, "127.0.0.1:0")
	leader := startGroup(t, `exec 4<&0; cat <&4 & echo`, socket)
	if _, err := leader.Process.Wait(); err != nil {
		t.Fatal(err)
	}
	edge := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	edge.Env = append(os.Environ(), fmt.Sprintf("%s=%v %v %d", variable, conn.Client, conn.Server, leader.Process.Pid))
	if output, err := edge.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, output)
	}
}

// Allocations stand for the cost, because each process or socket that is read takes several.
func TestLookupDoesNotReadOtherProcessesAndSockets(t *testing.T) {
	conn, socket := openConn(t, "127.0.0.1:0")
	if k := kernelFeatures(); !k.hasSockDiag || !k.listsChildren {
		t.Skipf("the kernel lacks an interface: %+v", k)
	}
	group := startGroup(t, `echo; exec cat`, socket).Process.Pid
	finder := finderOf(group)
	lookUp := func() {
		if got, err := finder.Find(t.Context(), conn); got != group || err != nil {
			t.Errorf("Find() = %d, %v, want %d", got, err, group)
		}
	}
	alone := testing.AllocsPerRun(10, lookUp)
	const others = 50
	for range others {
		_, socket := openConn(t, "127.0.0.1:0")
		startGroup(t, `echo; exec cat`, socket)
	}
	if got := testing.AllocsPerRun(10, lookUp); got >= alone+others {
		t.Errorf("a lookup allocates %v times beside %d processes and connections, want %v as without them",
			got, others, alone)
	}
}
