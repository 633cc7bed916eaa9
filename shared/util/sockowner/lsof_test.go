//go:build unix

package sockowner

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"
)

func TestLsofRunnerReturnsOutputAndIgnoresExitStatus(t *testing.T) {
	for _, c := range []struct {
		program, want string
		wantErr       error
	}{
		{program: "echo", want: "-b -w -nP -iTCP\n"},
		{program: "false"},
		{program: "slimfaas-missing-lsof", wantErr: exec.ErrNotFound},
	} {
		runner := lsofRunner{program: c.program, timeout: time.Minute}
		if out, err := runner.run("-iTCP"); string(out) != c.want || !errors.Is(err, c.wantErr) {
			t.Errorf("%s: got %q, %v; want %q, %v", c.program, out, err, c.want, c.wantErr)
		}
	}
}

// The test is not parallel, because a concurrent fork could keep the script open for writing (ETXTBSY).
func TestStalledLsofIsKilledAndNotRetriedAtOnce(t *testing.T) {
	script := filepath.Join(t.TempDir(), "lsof")
	if err := os.WriteFile(script, []byte("#!/bin/sh\necho p1\nexec sleep 3600\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	runner := lsofRunner{program: script, timeout: 50 * time.Millisecond, retryDelay: time.Hour}
	if out, err := runner.run(); len(out) > 0 || !errors.Is(err, errLsofStalled) {
		t.Fatalf("got %q, %v; want no output and %v", out, err, errLsofStalled)
	}
	<-runner.lastExit

	runner.program = "echo"
	runner.timeout = time.Minute
	if _, err := runner.run(); !errors.Is(err, errLsofStalled) {
		t.Errorf("before the retry delay has passed: got %v, want %v", err, errLsofStalled)
	}
	runner.retryAt = time.Now()
	if _, err := runner.run(); err != nil {
		t.Errorf("after the retry delay: %v", err)
	}
}

func TestLsofStaysSuspendedUntilStalledProcessExits(t *testing.T) {
	t.Parallel()
	var runner lsofRunner
	exited := make(chan struct{})
	runner.suspend(exited)
	if !runner.isSuspended(time.Now()) {
		t.Error("not suspended while the process exists")
	}
	close(exited)
	if runner.isSuspended(time.Now()) {
		t.Error("still suspended after the process has exited")
	}
}

func TestPeerPortsAreLoopbackPeersOfTheGivenProcesses(t *testing.T) {
	const out = "p10\nf3\nn127.0.0.1:50000->127.0.0.1:6379\nf4\nn192.0.2.1:50001->192.0.2.2:443\n" +
		"p11\nf3\nn127.0.0.1:6379->127.0.0.1:50000\np12\nf5\nn[::1]:50002->[::1]:5432\n"
	if got, want := peerPortsAmong(parseLsof([]byte(out)), []int{10, 12}), []int{6379, 5432}; !slices.Equal(got, want) {
		t.Errorf("peerPortsAmong() = %v, want %v", got, want)
	}
}

// Only macOS gets its listeners from lsof, but its output is the same elsewhere.
func TestListenersAmongTheOutputOfRealLsof(t *testing.T) {
	if _, err := exec.LookPath("lsof"); err != nil {
		t.Skip("lsof is not installed")
	}
	runner := lsofRunner{program: "lsof", timeout: time.Minute}
	for _, ip := range []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.IPv4Unspecified()} {
		listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: ip.AsSlice()})
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		out, err := runner.run("-a", "-p", strconv.Itoa(os.Getpid()), "-iTCP", "-sTCP:LISTEN", "-FpuLftdn")
		if err != nil {
			t.Fatal(err)
		}
		want := Socket{
			IP:   ip,
			Port: listener.Addr().(*net.TCPAddr).Port,
			UID:  os.Getuid(),
			PID:  os.Getpid(),
		}
		got, _ := FindListenerOnPort(want.Port, listenersAmong(parseLsof(out)))
		got.ID = 0 // a hash
		if got != want {
			t.Errorf("listener = %+v, want %+v; lsof wrote:\n%s", got, want, out)
		}
	}
}

func TestWildcardListenersKeepTheirFamily(t *testing.T) {
	got := listenersAmong(parseLsof([]byte("p10\nu501\nf3\ntIPv6\nd0x1\nn*:80\nf4\ntIPv4\nd0x2\nn*:80\n")))
	if len(got) != 2 || got[0].IP != netip.IPv6Unspecified() || got[1].IP != netip.IPv4Unspecified() {
		t.Fatalf("listeners = %+v, want one on [::] and one on 0.0.0.0", got)
	}
	if got[0].ID == got[1].ID {
		t.Errorf("both listeners have the ID %d, want different ones", got[0].ID)
	}
}
