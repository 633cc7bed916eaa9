package sockowner

import (
	"bufio"
	"net"
	"os"
	"os/exec"
	"slices"
	"testing"
)

// A build tool may start a daemon among the application's processes. The daemon's ports must not be mistaken
// for those of the application.
func TestSocketsHeldByIgnoresBuildDaemons(t *testing.T) {
	listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	file, err := listener.File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	listeners, err := ListListeners()
	if err != nil {
		t.Fatal(err)
	}
	socket, _ := FindListenerOnPort(listener.Addr().(*net.TCPAddr).Port, listeners)

	for mainClass, wantHeld := range map[string]bool{
		"com.example.Shop": true, "org.gradle.launcher.daemon.bootstrap.GradleDaemon": false,
	} {
		// The child inherits the socket. mainClass becomes its $0, and so appears in its command line.
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "echo started; read line", mainClass)
		cmd.ExtraFiles = []*os.File{file}
		stdin, _ := cmd.StdinPipe()
		stdout, _ := cmd.StdoutPipe()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		_, _ = bufio.NewReader(stdout).ReadString('\n')
		if got := slices.Contains(SocketsHeldBy([]int{cmd.Process.Pid}, listeners), socket); got != wantHeld {
			t.Errorf("%s: held is %v, want %v", mainClass, got, wantHeld)
		}
		stdin.Close()
		_ = cmd.Wait() // read fails at the end of its input
	}
}
