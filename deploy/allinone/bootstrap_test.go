package main

import (
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
)

// The dial is simulated, because no file mode denies access to a test that runs as root.
func TestOnlyDeniedSocketPreventsStartup(t *testing.T) {
	for _, test := range []struct {
		host          string
		dialErr, want error
	}{
		{"unix:///engine.sock", syscall.EACCES, os.ErrPermission},
		{"unix:///engine.sock", syscall.ECONNREFUSED, nil},
		{"tcp://proxy:2375", syscall.EACCES, nil},
	} {
		err := checkSocketAccess(test.host, func(_, _ string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Err: test.dialErr}
		})
		if !errors.Is(err, test.want) {
			t.Errorf("%s with %v: got %v, want %v", test.host, test.dialErr, err, test.want)
		}
	}
}

func TestPermissionAdviceDependsOnUser(t *testing.T) {
	denied := &os.PathError{Op: "mkdir", Path: "/data/secrets", Err: syscall.EACCES}
	for uid, want := range map[int]string{0: "Remove --cap-drop", 1000: "user 1000. Remove --user", 65532: "--group-add"} {
		err := withPermissionAdvice(denied, uid, "/data")
		if !errors.Is(err, denied) || !strings.Contains(err.Error(), want) {
			t.Errorf("user %d: got %q, want the cause and %q", uid, err, want)
		}
	}
	if err := withPermissionAdvice(syscall.ENOSPC, 1000, "/data"); err.Error() != syscall.ENOSPC.Error() {
		t.Errorf("a full disk: got %q, want no advice", err)
	}
}
