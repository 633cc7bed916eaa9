package edgetest

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// inNamespaceEnv is set in the child process that has a network namespace of its own.
const inNamespaceEnv = "SLIMFAAS_TEST_IN_NETNS"

// EnterNamespace reports whether the test is in its own network namespace. If not, it runs the test again in one.
func EnterNamespace(t *testing.T) bool {
	if os.Getenv(inNamespaceEnv) != "" {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
		must(t, err)
		defer func() { _ = unix.Close(fd) }()
		loopback, err := unix.NewIfreq("lo")
		must(t, err)
		loopback.SetUint16(unix.IFF_UP)
		err = unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, loopback)
		if errors.Is(err, os.ErrPermission) {
			t.Skip("no permission to configure a network namespace")
		}
		must(t, err)
		return true
	}
	executable, err := os.Executable()
	must(t, err)
	child := exec.CommandContext(t.Context(), executable,
		"-test.run", "^"+t.Name()+"$", "-test.parallel", "100", "-test.v")
	child.Env = append(os.Environ(), inNamespaceEnv+"=1")
	child.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET}
	if os.Getuid() != 0 {
		child.SysProcAttr.Cloneflags |= unix.CLONE_NEWUSER
		child.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
	}
	output, err := child.CombinedOutput()
	if errors.Is(err, os.ErrPermission) {
		t.Skip("no permission to create a network namespace")
	}
	t.Logf("%s", output)
	must(t, err)
	return false
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
